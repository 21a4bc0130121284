package introspect

import (
	"testing"
	"time"
)

func TestAge(t *testing.T) {
	const ms = int64(time.Millisecond)
	for _, c := range []struct {
		name                string
		beats               []int64
		accepted, now, want int64
	}{
		{"no beats", nil, 1, 60_000, 0},
		{"running", []int64{100, 200}, 1, 250, 0},
		{"a request comes before the next beat", []int64{100, 200}, 1, 9200, 9000},
		{"or after it", []int64{100, 200, 9200, 9300}, 1, 9350, 9150},
		{"accepted just before the pause", []int64{100, 200, 9200}, 290, 9200, 8910},
		{"accepted after it", []int64{100, 200, 9200}, 9200, 9201, 0},
		{"accepted while only the beats are held up", []int64{100, 200}, 5000, 9200, 0},
		{"two pauses are one", []int64{200, 9200, 9300, 12_000}, 1, 12_000, 11_800},
		{"accepted between two pauses", []int64{200, 9200, 9300, 12_000}, 9250, 12_000, 2750},
		{"the sockets have been read", []int64{200, 9200, 10_100, 11_000, 11_900, 12_800, 13_700, 14_600}, 1, 14_650, 0},
	} {
		var w PauseWatch
		for _, at := range c.beats {
			w.Beat(at * ms)
		}
		if got := w.Age(c.accepted*ms, c.now*ms); got != time.Duration(c.want*ms) {
			t.Errorf("%s: %v, want %d ms", c.name, got, c.want)
		}
	}
}
