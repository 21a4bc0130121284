package cluster

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestALeaderBeginsAtATimeThatTheMajorityKnows(t *testing.T) {
	const s = int64(time.Second)
	for _, c := range []struct {
		name   string
		own    clockReading
		others []clockReading
		now    int64
		ahead  time.Duration
	}{
		{"alone", clockReading{Expected: 10 * s, Agreed: true, Wall: 12 * s}, nil, 12 * s, 0},
		{"alone, after a long stop", clockReading{Expected: 10 * s, Wall: 5000 * s}, nil, 5000 * s, 0},
		{"alone, set back", clockReading{Expected: 100 * s, Wall: 50 * s}, nil, 100 * s, 0},
		{"all is well", clockReading{Expected: 99 * s, Agreed: true, Wall: 100 * s}, []clockReading{{Expected: 98 * s, Agreed: true, Wall: 101 * s}}, 100 * s, 0},
		{"own clock ahead", clockReading{Expected: 99 * s, Wall: 3700 * s}, []clockReading{{Expected: 100 * s, Agreed: true, Wall: 100 * s}}, 100 * s, 3600 * time.Second},
		{"own clock ahead, and nobody was up", clockReading{Expected: 9 * s, Wall: 3700 * s}, []clockReading{{Expected: 10 * s, Wall: 100 * s}}, 100 * s, 3600 * time.Second},
		{"own clock behind", clockReading{Expected: 99 * s, Wall: 10 * s}, []clockReading{{Expected: 100 * s, Agreed: true, Wall: 100 * s}}, 100 * s, 0},
		{"a full restart after an hour", clockReading{Expected: 10 * s, Wall: 3600 * s}, []clockReading{{Expected: 9 * s, Wall: 3601 * s}}, 3600 * s, 0},
		{"the others' clocks are ahead", clockReading{Expected: 99 * s, Agreed: true, Wall: 100 * s}, []clockReading{{Expected: 100 * s, Wall: 9000 * s}, {Expected: 100 * s, Wall: 9000 * s}}, 100 * s, 0},
		{"all clocks have jumped, and one was up", clockReading{Expected: 100 * s, Agreed: true, Wall: 9000 * s}, []clockReading{{Expected: 100 * s, Agreed: true, Wall: 9000 * s}}, 100 * s, 8900 * time.Second},
	} {
		if now, ahead := chooseStartTime(c.own, c.others); now != c.now || ahead != c.ahead {
			t.Errorf("%s: begins at %v, %v refused, want %v, %v", c.name, time.Duration(now), ahead, time.Duration(c.now), c.ahead)
		}
	}
}

// TestTimeGoesOnWhileTheWallClockJumps fails when the wall clock of a leader moves
// its decisions.
func TestTimeGoesOnWhileTheWallClockJumps(t *testing.T) {
	base := time.Now()
	c := leaderClock{frozen: new(atomic.Int64), wall: func() time.Time { return base }, anchor: 1e18, start: base}
	c.frozen.Store(notFrozen)
	base = base.Add(3 * time.Second)
	if got := c.now(0); got != 1e18+3e9 {
		t.Errorf("after 3 s it is %d", got)
	}
	if got := c.now(2e18); got != 2e18 {
		t.Errorf("behind the log it is %d", got)
	}
	c.frozen.Store(5)
	if got := c.now(4); got != 5 {
		t.Errorf("frozen it is %d", got)
	}
}
