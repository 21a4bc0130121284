//go:build unix

package packaging

import (
	"regexp"
	"testing"
)

// documented finds the rows of docs/reference/options.md, which is made from the
// struct of the options: name and default of each.
var documented = regexp.MustCompile("(?m)^\\| `--([a-z-]+)[^|]*(?:\\\\\\|[^|]*)*\\| (?:`([^`]*)`|–) \\|")

// option finds the lines of stint.yaml that set an option or show one.
var option = regexp.MustCompile(`(?m)^(#?)([a-z-]+):(?: (.*))?$`)

// TestTheExampleShowsEveryOptionWithItsDefault holds stint.yaml to the table of
// the options.
func TestTheExampleShowsEveryOptionWithItsDefault(t *testing.T) {
	defaults := map[string]string{}
	for _, m := range documented.FindAllStringSubmatch(read(t, "docs/reference/options.md"), -1) {
		defaults[m[1]] = m[2]
	}
	if len(defaults) < 15 {
		t.Fatalf("%d options are documented, want at least 15: is the table read rightly?", len(defaults))
	}
	// What has no place in the file of a service.
	for _, name := range []string{
		"config",                                                 // the file itself
		"requirepass",                                            // the file is readable for everyone
		"enable-debug-command", "debug-clock", "exit-with-stdin", // for tests
	} {
		if _, ok := defaults[name]; !ok {
			t.Errorf("--%s, which is left out, is not documented", name)
		}
		delete(defaults, name)
	}
	for _, m := range option.FindAllStringSubmatch(read(t, "cmd/stint/package/stint.yaml"), -1) {
		shown, name, value := m[1] == "#", m[2], m[3]
		def, ok := defaults[name]
		if !ok {
			t.Errorf("%s is no option, is left out on purpose, or stands there twice", name)
		}
		delete(defaults, name)
		if shown && def != "" && value != def {
			t.Errorf("%s is shown with %q, its default is %q", name, value, def)
		}
	}
	for name := range defaults {
		t.Errorf("stint.yaml does not show %s", name)
	}
}
