//go:build compat && unix

package compat

import (
	"path/filepath"
	"testing"
)

// TestGoPrograms runs testdata/plans, prepaid, rates and holder with the newest release's client and the current one,
// each against both servers.
func TestGoPrograms(t *testing.T) {
	t.Parallel()
	currentDir := t.TempDir()
	_, err := tool(".", nil, "go", "build", "-buildvcs=false", "-ldflags=-s", "-o", currentDir,
		"./testdata/plans", "./testdata/prepaid", "./testdata/rates", "./testdata/holder")
	must(t, err)
	for builtWith, dir := range map[*build]string{newest: newest.dir, current: currentDir} {
		for _, server := range []*build{newest, current} {
			n := newNode(t, "single", noRules...).start(server)
			n.runPlansProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "plans"), n.addr) })
			n.runPrepaidProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "prepaid"), n.addr) })
			n.runRatesProgram(builtWith, func() (string, error) { return tool(".", nil, filepath.Join(dir, "rates"), n.addr) })
			n.runHolderProgram(builtWith, filepath.Join(dir, "holder"))
			n.stop()
		}
	}
}

// runHolderProgram runs a program that is written against the Go client of 0.8.
func (n *node) runHolderProgram(builtWith *build, program string) {
	n.do("POLICY SET exports concurrency 1 1h; POLICY SET pages calendar-window 1000 month")
	if _, err := tool(".", nil, program, n.addr); err != nil {
		n.t.Errorf("holder, with the client of %s and %s: %v", builtWith.name, n, err)
		return
	}
	n.expect("LIMIT pages acme PEEK", "[1 1000 880 ")
	n.expect("LIMIT exports acme", "[1 1 0 ") // the lease is released
}
