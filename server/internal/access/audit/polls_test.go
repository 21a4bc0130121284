package audit

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/internal/command"
)

func TestARebalanceGetsOneLine(t *testing.T) {
	const rebalance, running, done = "SHARDS REBALANCE TOKEN t", "*2\r\n$4\r\ndone\r\n:0\r\n", "*2\r\n$4\r\ndone\r\n:1\r\n"
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := NewLog(slog.New(slog.NewTextHandler(&out, nil)), command.NewTable(), nil)
		for i, step := range []struct {
			pause                 time.Duration
			client, action, reply string
			logged                bool
		}{
			{0, "a", rebalance, running, true},
			{time.Second, "a", rebalance, running, false},
			{0, "b", "SHARDS REBALANCE TOKEN u", "-ERR busy\r\n", true},
			{0, "b", "SHARDS REBALANCE TOKEN u", "-ERR busy\r\n", false},
			{0, "a", rebalance, running, true},
			{0, "a", "SHARDS STOP", "+OK\r\n", true},
			{0, "a", "SHARDS STOP", "+OK\r\n", true},
			{0, "a", rebalance, running, true},
			{pollGap, "a", rebalance, running, true},
			{0, "a", rebalance, done, false},
			{0, "a", rebalance, running, true},
			{0, "a", "FLUSHALL", "+OK\r\n", true},
			{0, "a", "FLUSHALL", "+OK\r\n", true},
		} {
			time.Sleep(step.pause)
			out.Reset()
			log.Write(Line{User: "u", Client: step.client, Action: step.action}, []byte(step.reply))
			if (out.Len() > 0) != step.logged {
				t.Errorf("step %d, %s, logs %q", i, step.action, &out)
			}
		}
	})
}
