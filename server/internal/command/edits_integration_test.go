//go:build integration && !race

package command

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestLeasesBeyondTheMostAreDenied(t *testing.T) {
	r, log := newRoom(t), new(strings.Builder)
	r.exec.Log = slog.New(slog.NewTextHandler(log, nil))
	r.pipe(t, "POLICY SET p concurrency 70000 1d FAIL open", "OVERRIDE SET p other 80000 1d")
	if strings.Count(log.String(), "at most 65536 leases") != 2 {
		t.Errorf("want two warnings: %s", log)
	}
	for i := range 65536 {
		r.now++
		r.do("LIMIT", "p", "k", "ID", fmt.Sprint(i))
	}
	for _, line := range []string{"LIMIT p k", "LIMITALL p k 1 ID new", "ENFORCE open together p k 1    new", "ACQUIRE p:k 70000 1d"} {
		if r.passing(1, 0, line) != 0 {
			t.Errorf("%s passes", line)
		}
	}
	r.expect(t, "LIMIT p k", "0 70000 0 86400000 86400000 quota")
	r.expect(t, "LIMIT p k ID 7", "ok")
}
