package redisapi

import (
	"strings"
	"testing"
)

func TestSpellingsInCommands(t *testing.T) {
	s := start(t, nil)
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
		{"POLICY SET api 20 1.000/h", "-ERR ambiguous rate '1.000/h': write 1000/h or 1/h"},
		{"POLICY SET api 20 1/h TIER pro 30 2.000/h", "-ERR ambiguous rate '2.000/h'"},
		{"POLICY SET api 20 0.125/s TIER 1.000 30 1.125", "+OK"},
		{"POLICY SET api 20 1000/1000h TIERS none", "+OK"}, // how 1.000/h is stored and printed
		{"POLICY SET api 20 1.000/h", "+OK"},
		{"THROTTLE b 20 1.000/h", ":3600000\r"},
		{"LIMIT token-bucket:20:1.000/h b", ":3600000\r"},
		{"LIMIT api a", ":3600000\r"},
		{"OVERRIDE SET api a 5 1.000/h", "-ERR ambiguous rate '1.000/h': write 1000/h or 1/h"},
		{"OVERRIDE SET api a BLOCK NOTE 1.000/h", "+OK"},
		{"OVERRIDE SET api a 5 1k per hour FOR 1h30m NOTE 1.000/h", "+OK"},
		{"OVERRIDE GET api a", "\n5 1000/h\r"},
	} {
		c.do(0, step[0])
		if got := string(value(t, c.r)); !strings.Contains(got, step[1]) {
			t.Errorf("%s: %q, want %q in it", step[0], got, step[1])
		}
	}
}
