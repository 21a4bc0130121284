//go:build integration

package main

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// On arm64, the compiler turns x*y + z into one instruction that rounds once, so a result can differ from that on amd64.
// The test compiles for arm64 with the debug flag fmahash, which reports each such fusion, but not a call of math.FMA.
func TestNoFloatOperationsAreFused(t *testing.T) {
	const control = "cmd/stint/testdata/fused"
	cmd := exec.Command("go", "build", "-pgo=off", "-gcflags="+module+"/...=-dwarf=false -d=fmahash=vy", "./cmd/stint", "./client/...", "./"+control)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS=linux", "GOARCH=arm64", "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	var places []string // of inlined code, the last place in a report is the operation itself
	for _, match := range regexp.MustCompile(`fmahash triggered (?:\S+; )*(\S+)`).FindAllSubmatch(out, -1) {
		places = append(places, string(match[1]))
	}
	slices.Sort(places)
	foundControl := false
	for _, place := range slices.Compact(places) {
		if strings.Contains(place, "fused.go") {
			foundControl = true
			continue
		}
		t.Errorf("%s: arm64 fuses this operation; round the product with a conversion, as in float64(x*y) + z", place)
	}
	if !foundControl {
		t.Errorf("the compiler has not reported the fusion in %s:\n%s", control, out)
	}
}
