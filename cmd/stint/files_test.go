package main

import (
	"strings"
	"testing"
)

func TestMoreClientsThanFilesAreRefused(t *testing.T) {
	for _, x := range []struct {
		most      uint64
		clients   int
		listeners int
		want      string // "": they fit
	}{
		{0, 0, 1, ""}, {1, 0, 1, "at least 33 are needed"}, {32, 0, 0, ""}, {31, 0, 0, "at least 32 are needed"}, {32, 0, 1, "at least 33"}, {33, 0, 1, ""},
		{34, 0, 3, "at least 35"}, {35, 0, 3, ""}, {1<<64 - 1, 0, 1, ""},
		{0, 1 << 20, 1, ""}, {134, 100, 2, ""}, {1<<64 - 1, 1 << 20, 3, ""},
		{133, 100, 2, "limit is 133, which is only enough for 99 clients"}, {35, 100, 2, "enough for 1 clients"},
		{34, 1, 2, "at least 35 are needed"}, {33, 1, 2, "at least 35 are needed"},
	} {
		err := checkOpenFileLimit(x.most, x.clients, x.listeners)
		if (err != nil) != (x.want != "") || (err != nil && (!strings.Contains(err.Error(), x.want) || !strings.Contains(err.Error(), "ulimit -n"))) {
			t.Errorf("%d files for %d clients and %d listeners: %v, want %q", x.most, x.clients, x.listeners, err, x.want)
		}
	}
}
