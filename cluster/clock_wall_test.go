package cluster

import (
	"testing"
	"time"
)

func TestOnlyAMajorityMovesTheOffsetFromTheWallClock(t *testing.T) {
	const ms, h = time.Millisecond, time.Hour
	// A voter's wall clock is behind the time of decisions, and it read that clock at the start of a round trip.
	type voter struct{ behind, trip time.Duration }
	now := time.Now()
	for _, c := range []struct {
		name       string
		voters     []voter
		held, want time.Duration
	}{
		{"clocks that NTP keeps", []voter{{0, 0}, {30 * ms, ms}, {60 * ms, ms}}, 0, 0},
		{"slow replies", []voter{{0, 0}, {0, 900 * ms}, {0, 900 * ms}}, 0, 0},
		{"one is behind", []voter{{8 * h, 0}, {0, 0}, {0, 0}}, 0, 0},
		{"one is ahead", []voter{{-8 * h, 0}, {0, 0}, {0, 0}}, 0, 0},
		{"two were set back", []voter{{0, 0}, {8 * h, 0}, {8 * h, 0}}, 0, 8 * h},
		{"two were set forward", []voter{{0, 0}, {-8 * h, 0}, {-8 * h, 0}}, 0, -8 * h},
		{"two of three answer and disagree", []voter{{0, 0}, {8 * h, 0}}, 0, 0},
		{"the same after a correction", []voter{{0, 0}, {8 * h, 0}}, 8 * h, 8 * h},
		{"noise", []voter{{8*h + 40*ms, 0}, {8*h + 50*ms, 0}}, 8 * h, 8 * h},
		{"the step was undone", []voter{{20 * ms, 0}, {30 * ms, 0}}, 8 * h, 0},
		{"a small step was undone", []voter{{90 * ms, 0}, {90 * ms, 0}}, 150 * ms, 0},
	} {
		var samples []clockSample
		for _, v := range c.voters {
			sent := now.Add(-v.trip)
			samples = append(samples, clockSample{clockReading{Wall: sent.Add(-v.behind).UnixNano()}, sent, now})
		}
		if got := majorityWallRange(samples, 2, now).estimateOffset(now.UnixNano(), c.held); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
