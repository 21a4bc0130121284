package redisapi

import (
	"flag"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
)

var update = flag.Bool("update", false, "write the generated documents instead of comparing them")

// TestSettingsDocumentIsCurrent holds a table in docs/reference/options.md to the settings of CONFIG. With -update it
// writes the table. It also fails when CONFIG sends a user to an option that the page lacks.
func TestSettingsDocumentIsCurrent(t *testing.T) {
	const path, begin, end = "../../../docs/reference/options.md", "<!-- settings: written by make docs -->\n", "<!-- end -->"
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Config{Keyspace: ks, Log: slog.New(slog.DiscardHandler), Addrs: []string{"127.0.0.1:0"}})
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(data), begin)
	_, after, _ := strings.Cut(rest, end)
	table := "\n| setting | option |\n| --- | --- |\n"
	for _, setting := range s.Info().Config {
		row := "\n| `--" + setting.Flag
		if setting.Flag != "" && !strings.Contains(before, row+" ") && !strings.Contains(before, row+"`") {
			t.Errorf("the setting %s is said to come from --%s", setting.Name, setting.Flag)
		}
		if setting.Set != nil {
			table += fmt.Sprintf("| `%s` | `--%s` |\n", setting.Name, setting.Flag)
		}
	}
	want := before + begin + table + "\n" + end + after
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(data) != want {
		t.Errorf("%s is not current: run make docs", path)
	}
}
