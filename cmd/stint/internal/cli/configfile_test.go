package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLargeConfigFileIsNotParsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stint.yaml")
	if err := os.WriteFile(path, []byte("addr: ["+strings.Repeat("a,", maxConfigFile/2)+"]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readConfigFile(path, map[string]bool{"addr": true}); !strings.Contains(fmt.Sprint(err), "has 1048584 bytes: want at most 1 MiB") {
		t.Error(err)
	}
}
