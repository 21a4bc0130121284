//go:build integration && unix && !race

package redis

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// A real Sentinel monitors a stint, so both describe the same master.
func TestSameAsSentinel(t *testing.T) {
	dir, master := t.TempDir(), testnet.Addr(t)
	redisSocket, stintSocket := testnet.SocketPath(t), testnet.SocketPath(t)
	startStint(t, "--addr", master, "--addr", "unix:"+stintSocket, "--durability", "none")
	port := func(addr string) string { return strings.TrimPrefix(addr, "127.0.0.1:") }
	conf := fmt.Sprintf("bind 127.0.0.1\nport %s\nunixsocket %s\nsentinel monitor mymaster 127.0.0.1 %s 1\n", port(testnet.Addr(t)), redisSocket, port(master))
	if err := os.WriteFile(dir+"/sentinel.conf", []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, "redis-server", dir+"/sentinel.conf", "--sentinel")
	redis, stint := dial(t, redisSocket), dial(t, stintSocket)

	calls := []string{"", "nonsense", "masters", "masters x", "myid", "myid x"}
	for _, sub := range []string{"get-master-addr-by-name", "master", "sentinels", "replicas", "slaves", "ckquorum"} {
		calls = append(calls, sub, sub+" mymaster", sub+" MYMASTER", sub+" mymaster x")
	}
	// IDs are random, and Sentinel may not have reached its master yet.
	id := regexp.MustCompile(`\$(40\r\n[0-9a-f]{40}|0\r\n)`)
	ask := func(c *conn, call string) string {
		reply := id.ReplaceAllLiteralString(c.do(strings.Fields("SENTINEL "+call)...), "$2\r\nid")
		return strings.Replace(reply, "$19\r\nmaster,disconnected", "$6\r\nmaster", 1)
	}
	for _, proto := range []string{"2", "3"} {
		redis.do("HELLO", proto)
		stint.do("HELLO", proto)
		for _, call := range calls {
			if want, got := ask(redis, call), ask(stint, call); got != want && !fewerFields(want, got) {
				t.Errorf("RESP%s SENTINEL %s\n   redis %q\n   stint %q", proto, call, want, got)
			}
		}
	}
}

// fewerFields reports whether got is the description want without some fields: same types, values and order.
func fewerFields(want, got string) bool {
	const first = "$4\r\nname\r\n$8\r\nmymaster\r\n"
	wantHead, want, _ := strings.Cut(want, first)
	gotHead, got, ok := strings.Cut(got, first)
	for field := range slices.Chunk(slices.Collect(strings.Lines(got)), 4) {
		if ok {
			_, want, ok = strings.Cut(want, strings.Join(field, ""))
		}
	}
	return ok && numbers.ReplaceAllString(wantHead, "") == numbers.ReplaceAllString(gotHead, "")
}
