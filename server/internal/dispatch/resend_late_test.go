package dispatch

import (
	"bytes"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

func TestTheReceiptOfAResentCheckOfAQuotaOutlastsAFrozenNode(t *testing.T) {
	for line, lasts := range map[string]time.Duration{
		"LIMIT q k 2 ID a": 10 * time.Minute,
		"LIMIT q TTL TTL 5s 2 FORCE ID TTL UNLESSBLOCKED 10.0.0.1":     10 * time.Minute,
		"LIMIT q k 2 ID a TTL 1h":                                      time.Hour,
		"LIMITALL q k 2 ID a p j 1 ID b":                               10 * time.Minute,
		"LIMITALL q k 2 ID a TTL 5s MAXWAIT 1s UNLESSBLOCKED 10.0.0.1": 10 * time.Minute,
		"LIMIT p k 2 ID a TTL 5s":                                      5 * time.Second,
		"THROTTLE k 9 1/d 2 ID a TTL 5s":                               5 * time.Second,
	} {
		f := newFaulty(t)
		f.pipeline(t, NewBatch(), line, "u d")
		remaining := func(after time.Duration) string {
			f.now += int64(after)
			reply := f.ask(t, line)
			return strings.Fields(reply[strings.Index(reply, ":9 "):])[1]
		}
		early := remaining(lasts - time.Second)
		late := remaining(2 * time.Second)
		if early != ":7" || late != ":5" {
			t.Errorf("%s: %s remain if the first attempt arrives just before %v, and %s just after", line, early, lasts, late)
		}
	}
}

func TestADeniedRetryOfACheckOrQuerySaysThatTheOutcomeIsUnknown(t *testing.T) {
	for fates, unknown := range map[string]bool{"u d": true, "d": false} {
		f, b := newFaulty(t), NewBatch()
		args := bytes.Fields([]byte("CHECK p other 9 ID a"))
		b.Requests = []store.Request{{Args: args, Cmd: commands.Called(args).Index(), Proto: 2}}
		f.fates = strings.Fields(fates)
		f.AskChecks(b)
		if !bytes.HasPrefix(b.Out, []byte("*5\r\n:429\r\n")) || bytes.Contains(b.Out, []byte(`"code":"outcome_unknown"`)) != unknown {
			t.Errorf("CHECK with the fates %s: %q", fates, b.Out)
		}
		for _, mode := range []limit.Mode{limit.Consume, limit.AtMost} {
			f.fates = strings.Fields(fates)
			d, _, cause := f.Check([]Limit{{Policy: []byte("q"), Key: []byte("banned"), Cost: 1}}, Terms{ID: "a", Mode: mode})
			if d.Allowed || (cause != nil && cause.(*Error).Code() == check.CodeOutcomeUnknown) != unknown {
				t.Errorf("a query in mode %d with the fates %s: %+v, %v", mode, fates, d, cause)
			}
			f.Errors.Request(nil, cause, "http", "")
		}
		if invalid := maps.Collect(f.Errors.All())["invalid"]; invalid != 0 {
			t.Errorf("%d valid requests count as invalid", invalid)
		}
	}
}
