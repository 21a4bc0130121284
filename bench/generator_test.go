package main

import (
	"fmt"
	"math"
	"strings"
	"testing"
)

const toolOutput = `"test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"
"INCR a","533333.31","1.177","0.256","0.719","2.111","2.175","2.191"
`

func TestOutputOfRedisBenchmark(t *testing.T) {
	if got, err := parseCSV(toolOutput); err != nil || got != (jobResult{rate: 533333.31, p50: 0.719, p99: 2.175}) {
		t.Errorf("%+v, %v", got, err)
	}
	header, result, _ := strings.Cut(toolOutput, "\n")
	bad := []string{"", header, result, toolOutput + result, header + "\n1,2\n", strings.Replace(toolOutput, "p99", "p98", 1)}
	for _, rate := range []string{"inf", "nan", "0.00", "-1", "x"} {
		bad = append(bad, strings.Replace(toolOutput, "533333.31", rate, 1))
	}
	for _, text := range bad {
		if got, err := parseCSV(text); err == nil {
			t.Errorf("%q gave %+v", text, got)
		}
	}
}

func FuzzParseCSV(f *testing.F) {
	f.Add(toolOutput)
	f.Fuzz(func(t *testing.T, text string) {
		o, err := parseCSV(text)
		if err == nil && (!(min(o.rate, o.p50, o.p99) > 0) || math.IsInf(max(o.rate, o.p50, o.p99), 0)) {
			t.Errorf("accepted %+v", o)
		}
	})
}

func TestLoadMustHaveDoneItsWork(t *testing.T) {
	info := func(allowed, errors int) string {
		return fmt.Sprintf("decisions_allowed:%d\r\nrdb_changes_since_last_save:%[1]d\r\ncmdstat_hset:calls=%[1]d,usec=5\r\ntotal_error_replies:%d\r\n", allowed, errors)
	}
	for _, q := range []request{throttle, incr, increx, luaBucket} {
		for after, want := range map[string]string{
			info(110, 3): "<nil>",
			info(109, 3): "rose by 99",
			info(111, 3): "rose by 101",
			info(110, 5): "2 error replies",
		} {
			if err := (job{request: q}).verifyInfoCounters(info(10, 3), after, 100); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: %v, want %s", q.command, err, want)
			}
		}
	}
}

func TestChecksMustBeDecidedAsIntended(t *testing.T) {
	two, denied := request{decisions: 2}, request{decisions: 1, wantDenied: true}
	for _, c := range []struct {
		request
		info, want string
	}{
		{two, "decisions_allowed:200", "<nil>"},
		{two, "decisions_allowed:198", "rose by 198"},
		{two, "decisions_allowed:200\nreceipts_repeats:1", "1 requests repeated an ID"},
		{denied, "decisions_refused:100", "<nil>"},
		{denied, "decisions_allowed:100", "decisions_refused rose by 0"},
	} {
		if err := (job{request: c.request}).verifyInfoCounters("", c.info, 100); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: %v, want %s", c.info, err, c.want)
		}
	}
}
