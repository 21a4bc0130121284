package durable

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// The linker silently ignores -X for a symbol that does not exist.
func TestLinkerFlagsNameSkipSyncs(t *testing.T) {
	flag := "-X " + reflect.TypeFor[Disk]().PkgPath() + ".skipSyncs=yes"
	for _, name := range []string{"Makefile", ".ci/power-cuts"} {
		text, err := os.ReadFile(filepath.Join("../../..", name))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), flag) {
			t.Errorf("%s lacks %q", name, flag)
		}
	}
}

func TestOnlySkipSyncsTurnsSyncsOff(t *testing.T) {
	linked := skipSyncs
	defer func() { skipSyncs = linked }()
	for value, want := range map[string]bool{"": false, "yes": true} {
		skipSyncs = value
		if got := chooseDisk().NoSync; got != want {
			t.Errorf("with skipSyncs %q, NoSync is %v", value, got)
		}
	}
}
