package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAReplyInFlightDoesNotEndTheGap(t *testing.T) {
	var times []time.Time
	for _, ms := range []int64{0, 90, 101, 99, 133, 134} {
		times = append(times, time.UnixMilli(ms))
	}
	if gap := longestGap(times, time.UnixMilli(100)); gap != 32*time.Millisecond {
		t.Error(gap)
	}
}

func TestFailoverChartFitsTheGap(t *testing.T) {
	for ms := 2.0; ms < 10_000; ms *= 1.1 {
		_, bar, _ := strings.Cut(renderFailoverChart(ms), `class="none" x="250" y="158" width="`)
		var width int
		if _, err := fmt.Sscanf(bar, "%d", &width); err != nil || width < 150 || width > 300 {
			t.Errorf("%.1f ms are %d pixels, %v", ms, width, err)
		}
	}
}
