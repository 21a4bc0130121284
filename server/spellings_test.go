package server

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
)

func TestSpellingsInCommands(t *testing.T) {
	var warnings atomic.Int64
	s := start(t, func(c *Config) {
		c.Log = slog.New(slog.NewTextHandler(writerFunc(func(b []byte) (int, error) {
			warnings.Add(int64(strings.Count(string(b), "means 1/h, not 1000/h")))
			return len(b), nil
		}), nil))
	})
	c := dial(t, s.Addrs()[0])
	for _, step := range [][2]string{
		{"CONFIG SET protected-mode False maxmemory 512Mi timeout 1d slowlog-log-slower-than 5ms latency-monitor-threshold 2s", "+OK"},
		{"CONFIG GET protected-mode", "\nno\r"},
		{"CONFIG GET maxmemory", "\n536870912\r"},
		{"CONFIG GET timeout", "\n86400\r"},
		{"CONFIG GET slowlog-log-slower-than", "\n5000\r"},
		{"CONFIG GET latency-monitor-threshold", "\n2000\r"},
		{"CONFIG SET latency-monitor-threshold 500us", "a multiple of 1ms"},
		{`THROTTLE a 20 "100 per minute"`, ":600\r"},
		{"THROTTLE a 20 100/month", "use calendar-window"},
		{"WINDOW w 20 1h30m LOG", ":5400000\r"},
		{"WINDOW w 20 month", "use calendar-window"},
		{"POLICY SET api 20 1.000/h", "+OK"},
		{"LIMIT api a", ":3600000\r"},
		{"OVERRIDE SET api a 5 1.000/h", "+OK"},
		{"OVERRIDE SET api a BLOCK NOTE 1.000/h", "+OK"},
		{"OVERRIDE SET api a 5 1k per hour FOR 1h30m NOTE 1.000/h", "+OK"},
		{"OVERRIDE GET api a", "\n5 1000/h\r"},
	} {
		c.do(0, step[0])
		if got := string(value(t, c.r)); !strings.Contains(got, step[1]) {
			t.Errorf("%s: %q, want %q in it", step[0], got, step[1])
		}
	}
	if n := warnings.Load(); n != 2 {
		t.Errorf("%d warnings, want one for the policy and one for the override", n)
	}
}
