//go:build compat && unix

package compat

import (
	"fmt"
	"testing"
	"time"
)

// TestClockUpgrade has a cluster whose time is 8 hours ahead. Absolute times are right as soon as an upgraded node
// leads, although it is the only one.
func TestClockUpgrade(t *testing.T) {
	t.Parallel()
	d := newCluster(t).start(newest)
	d.lead(d[0])
	d[0].do(fmt.Sprint("DEBUG CLOCK ", time.Now().Add(8*time.Hour).UnixNano(), "; SET k 1"))
	d.replace(d[2], current)
	d[2].do("DEBUG CLOCK REAL")
	d.lead(d[2])
	for i, n := range d {
		if got := n.do("INCR hits"); got != int64(i+1) {
			t.Errorf("INCR through %s replies %v, want %d", n, got, i+1)
		}
		n.do(fmt.Sprint("EXPIREAT hits ", time.Now().Unix()+600))
	}
}
