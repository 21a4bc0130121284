package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
)

// sampleIn is so many samples of a stack. Functions that are joined by a space are inlined into one location.
func sampleIn(n int64, stack ...string) *profile.Sample {
	s := &profile.Sample{Value: []int64{n, n * 1e7}}
	for _, names := range stack {
		location := new(profile.Location)
		for name := range strings.FieldsSeq(names) {
			location.Line = append(location.Line, profile.Line{Function: &profile.Function{Name: name}})
		}
		s.Location = append(s.Location, location)
	}
	return s
}

func TestTheSerialShareCountsEachSampleOnceAndNeedsEveryStage(t *testing.T) {
	p := &profile.Profile{Sample: []*profile.Sample{
		sampleIn(75, "runtime.futex"),
		sampleIn(15, "runtime.memmove", serialStages[0]+"runRound", serialStages[0]+"serve"),
		sampleIn(4, "syscall.Fdatasync "+serialStages[1]+"flush"),
		sampleIn(6, serialStages[2]),
	}}
	if share, err := findSerialShare(p); share != 0.25 || err != nil {
		t.Errorf("the share is %v, %v, want 0.25", share, err)
	}
	p.Sample[3] = sampleIn(6, serialStages[2]+"Renamed")
	if _, err := findSerialShare(p); !strings.Contains(fmt.Sprint(err), serialStages[2]) {
		t.Errorf("with a renamed stage: %v", err)
	}
}
