package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The compiler cannot keep these details within their files, because they are exported or in one package.
func TestTheEnginesInternalsStayInTheirFiles(t *testing.T) {
	re := regexp.MustCompile
	codecs := re(`^engine/(limit/|internal/(view|codec|table|receipt)/|internal/layers/stored.go|policy/codec.go)`)
	rules := []struct {
		within  string
		use     *regexp.Regexp
		owners  *regexp.Regexp
		instead string
	}{
		{"engine", re(`\.[ABCW]\b|Params\{[ABC]:| W: `), codecs, "package view"},
		{"server", re(`Limit\.[ABC]\b`), codecs, "limit.UnitsOf or limit.PeriodOf"},
		{"engine", re(`\.\(\*Overlay\)|\.overlay\b`), re(`^engine/tx[_.]`), "a method in tx_pending.go or tx_formatlevel.go"},
		{"engine", re(`tx\.db [-+]=`), re(`^engine/tx_hiddendb.go`), "selectHiddenDB"},
	}
	for _, rule := range rules {
		err := fs.WalkDir(os.DirFS(root), rule.within, func(path string, _ fs.DirEntry, err error) error {
			isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
			if !isSource || rule.owners.MatchString(path) {
				return err
			}
			if use := rule.use.FindString(readRoot(t, path)); use != "" {
				t.Errorf("%s has %s: use %s", path, use, rule.instead)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
