package command

import (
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
		{"OVERRIDE DEL api 198.51.100.0/24", "1"},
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

func TestAnEditThatEndsOverridesIsLogged(t *testing.T) {
	var log strings.Builder
	r := newRoom(t)
	r.exec.Log = slog.New(slog.NewTextHandler(&log, nil))
	r.pipe(t, "POLICY SET api 1 1/s", "POLICY SET api 2 2/s", "POLICY SET api fixed-window 2 1s")
	if strings.Count(log.String(), "blocks have ended") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}
