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
		_, bar, _ := strings.Cut(failoverChart(ms), `class="none" x="250" y="158" width="`)
		var width int
		if _, err := fmt.Sscanf(bar, "%d", &width); err != nil || width < 150 || width > 300 {
			t.Errorf("%.1f ms are %d pixels, %v", ms, width, err)
		}
	}
}

func TestConfidenceIntervalOfTheMedian(t *testing.T) {
	for n, want := range map[int]string{5: "+3.0 %", 6: "+3.5 % (+1.0 to +6.0)", 28: "+14.5 % (+9.0 to +20.0)", 100: "+50.5 % (+40.0 to +61.0)"} {
		var s series
		for i := range n {
			s = append(s, 1+float64(i+1)/100)
		}
		if got := s.change(); got != want {
			t.Errorf("%d rounds: %s, want %s", n, got, want)
		}
	}
}
