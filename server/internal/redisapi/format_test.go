package redisapi

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/server/input"
)

func TestSizesAreWrittenAsTheyAreRead(t *testing.T) {
	for size, want := range map[int64]string{0: "0", 7: "7", 1: "1", 1 << 20: "1MiB", 512 << 20: "512MiB", 3 << 29: "1536MiB", 1e9: "1GB", 2e12: "2TB", 1500: "1500", 1<<63 - 1: "9223372036854775807"} {
		if again, err := input.ParseSize(want); input.FormatSize(size) != want || err != nil || again != size {
			t.Errorf("%d is written %q, and %q is read as %d, %v", size, input.FormatSize(size), want, again, err)
		}
	}
}

func TestDurationsAreWrittenAsTheyAreRead(t *testing.T) {
	for d, want := range map[time.Duration]string{0: "0", time.Second: "1s", time.Hour: "1h", 90 * time.Minute: "1h30m", 10 * time.Second: "10s", 5 * time.Minute: "5m"} {
		if again, err := input.ParseDuration(want); input.FormatDuration(d) != want || err != nil || again != d {
			t.Errorf("%v is written %q, and %q is read as %v, %v", d, input.FormatDuration(d), want, again, err)
		}
	}
}
