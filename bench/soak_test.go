package main

import (
	"strings"
	"testing"
)

func TestVerdictsOfASoak(t *testing.T) {
	for want, spoil := range map[string]func(samples []resourceSample, after *resourceSample) (failures int64){
		"": func([]resourceSample, *resourceSample) int64 { return 0 },
		"the resident set went from": func(samples []resourceSample, _ *resourceSample) int64 {
			for i := range samples {
				samples[i].resident += 4e6 * float64(i)
			}
			return 0
		},
		"used_memory went from": func(samples []resourceSample, _ *resourceSample) int64 {
			for i := range samples {
				samples[i].used += 2e6 * float64(i)
			}
			return 0
		},
		"1 client errors":                func([]resourceSample, *resourceSample) int64 { return 1 },
		"1 panics":                       func(_ []resourceSample, after *resourceSample) int64 { after.faults++; return 0 },
		"9 goroutines before":            func(_ []resourceSample, after *resourceSample) int64 { after.goroutines += 3; return 0 },
		"12 open files before the load,": func(_ []resourceSample, after *resourceSample) int64 { after.files += 5; return 0 },
	} {
		// A server that warms up in the first half, to 500 MB.
		var samples []resourceSample
		for i := range 20 {
			samples = append(samples, resourceSample{resident: min(250e6+25e6*float64(i), 500e6) + 1e6*float64(i%3), used: 300e6})
		}
		before := resourceSample{goroutines: 9, files: 12}
		after := before
		err := checkSoakResults(before, after, samples, spoil(samples, &after))
		if want == "" && err != nil {
			t.Errorf("a steady server: %v", err)
		}
		if want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n")) {
			t.Errorf("want %q alone, got %v", want, err)
		}
	}
}
