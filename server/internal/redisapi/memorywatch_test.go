package redisapi

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestFullMemoryIsLoggedAtMostOnceAMinute(t *testing.T) {
	const limit = 100 << 20
	var w memoryWatch
	for _, c := range []struct {
		second, used, limit int64
		want                string
	}{
		{0, limit, 0, ""},
		{1, 99 << 20, limit, ""},
		{2, limit - 16<<10, limit, "memory is full"},
		{3, limit, limit, ""},
		{4, 95 << 20, limit, ""},
		{5, 90 << 20, limit, "has room"},
		{6, limit, limit, ""},
		{62, limit, limit, "memory is full"},
		{63, limit, 0, "has room"},
	} {
		var log strings.Builder
		w.logIfFullOrRecovered(slog.New(slog.NewTextHandler(&log, nil)), time.Unix(c.second, 0), c.used, c.limit)
		if got := log.String(); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("second %d: logged %q, want %q", c.second, got, c.want)
		}
	}
}
