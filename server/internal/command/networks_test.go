package command

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestOverridesOfAddresses(t *testing.T) {
	steps := [][2]string{
		{"POLICY SET api fixed-window 100 1h", "OK"},
		{"OVERRIDE SET api 198.51.100.7/24 BLOCK", "OK"},
		{"OVERRIDE SET api ip=198.51.100.1 OPEN", "OK"},
		{"OVERRIDE SET api alice OPEN", "OK"},
		{"LIMIT api 198.51.100.9", "blocked"},
		{"LIMIT api ip=198.51.100.9", "blocked"},
		{"LIMIT api ip=198.51.100.1", "exempt"},
		{"LIMIT api 198.51.101.9", "ok"},
		{"LIMIT api alice", "exempt"},
		{"LIMIT api alice FROM 198.51.100.9", "blocked"},
		{"LIMIT api alice FROM 198.51.100.9 SHADOW", "shadow"},
		{"LIMIT api alice", "exempt"},
		{"LIMIT api 198.51.100.9 2 FROM 192.0.2.1", "ok"},
		{"LIMIT api alice FROM home", "invalid address 'home'"},
		{"INSPECT api:ip=198.51.100.20", "api:198.51.100.0/24"},
		{"OVERRIDE SET api 198.51.100.1 BLOCK", "OK"},
		{"LIMIT api ip=198.51.100.1", "blocked"},
		{"OVERRIDE GET api ip=198.51.100.0/24", "BLOCK"},
		{"OVERRIDE DEL api 198.51.100.0/24 BLOCK", "1"},
		{"LIMIT api ip=198.51.100.9", "ok"},
		{"OVERRIDE SET api [2001:DB8:0::1] OPEN", "OK"},
		{"LIMIT api 2001:db8::1", "exempt"},
		{"OVERRIDE SET api 192.0.2.1:80 BLOCK", "OK"},
		{"LIMIT api 192.0.2.1:81", "ok"},
		{"OVERRIDE SET @login 192.0.2.1 BLOCK", "unknown rule '@login'"},
	}
	var lines []string
	for _, s := range steps {
		lines = append(lines, s[0])
	}
	single := newRoom(t)
	for i, got := range newRoom(t).pipe(t, lines...) {
		if alone := single.pipe(t, lines[i])[0]; !strings.Contains(got, steps[i][1]) || alone != got {
			t.Errorf("%s: %s in a pipeline, %s alone, want %s", lines[i], got, alone, steps[i][1])
		}
	}
}

func TestAnotherAlgorithmIsLogged(t *testing.T) {
	var log strings.Builder
	r := newRoom(t)
	r.exec.Log = slog.New(slog.NewTextHandler(&log, nil))
	r.pipe(t, "POLICY SET api 1 1/s", "POLICY SET api 2 2/s", "POLICY SET api fixed-window 2 1s")
	if strings.Count(log.String(), "algorithm has changed") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

// A key that callers inside and outside a network share must not refill at the network's pace.
func TestANetworksLimitDoesNotRefillASharedKey(t *testing.T) {
	for own, faster := range map[string]string{"fixed-window 3 1d": "100 1s", "sliding-log 3 1d": "100 1s", "token-bucket 3 3/d": "100 100/s"} {
		for _, line := range []string{"LIMIT api alice FROM %s", "ENFORCE error together api alice 1 - - %s -"} {
			r := newRoom(t)
			r.pipe(t, "POLICY SET api "+own, "OVERRIDE SET api 10.0.0.0/8 "+faster, "LIMIT api ip=10.0.0.1 FROM 10.0.0.1")
			if got := r.do("EXISTS", "api:ip=10.0.0.1"); got != ":1\r\n" {
				t.Errorf("%s: the key of an address has moved", own)
			}
			passed := map[string]int{}
			for range 8 {
				for _, from := range []string{"192.0.2.1", "10.0.0.1"} {
					passed[from] += strings.Count(r.pipe(t, fmt.Sprintf(line, from))[0], "ok")
				}
				r.now += 2e9
			}
			if passed["192.0.2.1"] != 3 || passed["10.0.0.1"] != 8 {
				t.Errorf("%s, %s: %v passed, want 3 from outside and 8 from inside", own, line, passed)
			}
		}
	}
}
