package command

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestCommandsLogWhatTheyProbablyDidNotMean(t *testing.T) {
	var log strings.Builder
	r := newRoom(t)
	r.exec.Log = slog.New(slog.NewTextHandler(&log, nil))
	for _, step := range []struct {
		after      time.Duration
		line, want string
	}{
		{0, "POLICY SET p 5 1/s FAIL closed BAN 3 1m 1h", ""},
		{0, "POLICY SET p 6 1/s", `policy=p dropped="FAIL closed, BAN 3 1m 1h" was="token-bucket 5 1/s FAIL closed BAN 3 1m 1h"`},
		{0, "POLICY SET p 7 1/s", ""},
		{0, "POLICY SET h calendar-window 5 month HISTORY 3", ""},
		{0, "POLICY SET h calendar-window 6 month", ""},
		{0, "POLICY SET e calendar-window 5 year", ""},
		{0, "POLICY SET e calendar-window 5 month", ""},
		{0, "GRANT e k 5 ID a", ""},
		{0, "POLICY SET e calendar-window 6 month", ""},
		{0, "POLICY SET e calendar-window 6 day", "any grants of the policy end with the current day"},
		{0, "POLICY SET e fixed-window 6 30d", "any grants of the policy stop counting"},
		{0, "POLICY SET w fixed-window 1000 3650d", "on 2029-12-17"},
		{0, "LIMIT w k", ""},
		{0, "OVERRIDE SET w vip 5000 3650d", "on 2029-12-17"},
		{0, "WINDOW a 1000 30d FIXED", ""},
		{0, "WINDOW b 1000 3650d LOG", ""},
		{0, "WINDOW c 1000 3650d FIXED", "on 2029-12-17"},
		{time.Minute, "LIMIT sliding-window:1000:3650d k", ""},
		{time.Hour, "LIMIT sliding-window:1000:3650d k", "begins to come back on 2029-12-17"},
	} {
		log.Reset()
		r.now += int64(step.after)
		reply := r.do(strings.Fields(step.line)...)
		if reply[0] == '-' || !strings.Contains(log.String(), step.want) || (log.Len() == 0) != (step.want == "") {
			t.Errorf("%s: %q, and the log has %q, want %q", step.line, reply, &log, step.want)
		}
	}
}
