//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// TestCheckRepliesWhatHTTPSends gives two callers the same history, one by CHECK and one by /v1/check.
func TestCheckRepliesWhatHTTPSends(t *testing.T) {
	t.Parallel()
	s := start(t, "--durability", "none", "--debug-clock", "1893501000000000000", "--http-addr", "127.0.0.1:0",
		"--http-headers", "ratelimit,x-ratelimit,retry-after-ms")
	conn := s.Dial()
	for _, line := range []string{
		"POLICY SET bucket 2 1/m", "POLICY SET leaky leaky-bucket 2 1/s", "POLICY SET log sliding-log 2 1h BAN 2 1m 1h",
		"POLICY SET month calendar-window 5 month UNIT content-bytes", "POLICY SET jobs concurrency 2 1m", "POLICY SET beta 1 1/m SHADOW",
		"POLICY SET scaled 4 1/m SCALE 50", "POLICY SET block 1 1/m", "OVERRIDE SET block resp BLOCK", "OVERRIDE SET block http BLOCK",
	} {
		expect(t, conn.Do(strings.Fields(line)...), "OK")
	}
	seen := map[int]bool{}
	for n, policies := range []string{"bucket", "leaky", "log", "month bucket", "month", "jobs", "beta", "scaled", "block", "fixed-window:2:1h"} {
		for i := range 5 {
			id := fmt.Sprint(n, "-", i)
			words, checks := []string{"CHECK"}, []string{}
			for policy := range strings.FieldsSeq(policies) {
				words, checks = append(words, policy, "resp", "1"), append(checks, fmt.Sprintf(`{"policy": %q, "key": "http"}`, policy))
			}
			reply := conn.Do(append(words, "ID", id)...).([]any)
			header := http.Header{}
			for pairs := reply[1].([]any); len(pairs) > 0; pairs = pairs[2:] {
				header.Add(pairs[0].(string), pairs[1].(string))
			}

			r, err := http.Post(s.HTTP()+"/v1/check", "application/json", strings.NewReader(fmt.Sprintf(`{"id": %q, "checks": [%s]}`, id, strings.Join(checks, ","))))
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			r.Body.Close()
			r.Header.Del("Date")
			r.Header.Del("Content-Length")
			seen[r.StatusCode] = true
			if r.StatusCode == http.StatusOK { // then the application writes the body
				r.Header.Del("Content-Type")
				body = nil
			}
			if reply[0] != int64(r.StatusCode) || !reflect.DeepEqual(header, r.Header) || reply[2] != string(body) {
				t.Errorf("%s, request %d:\nCHECK %v %v %s\nHTTP  %v %v %s", policies, i, reply[0], header, reply[2], r.StatusCode, r.Header, body)
			}
		}
	}
	if len(seen) != 3 {
		t.Errorf("statuses %v, want 200, 429 and 503", seen)
	}
}

func TestErrorsOfCheckCountUnderItsName(t *testing.T) {
	t.Parallel()
	conn := start(t, "--durability", "none").Dial()
	for _, name := range []string{"CHECK", "CHECK", "LIMITALL"} {
		expectError(t, conn.Do(name, "nope", "a", "1"), "ERR unknown policy")
	}
	info := fmt.Sprint(conn.Do("INFO", "commandstats", "errorstats"))
	for _, line := range []string{`cmdstat_check:calls=2,.*failed_calls=2\r`, `cmdstat_limitall:calls=1,.*failed_calls=1\r`, `errorstat_ERR:count=3\r`} {
		if !regexp.MustCompile(line).MatchString(info) {
			t.Errorf("no %s in:\n%s", line, info)
		}
	}
}
