package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

func TestAnErrorNamesAMarkdownFence(t *testing.T) {
	addr := serveAlone(t, embedded.Config{Durability: embedded.DurabilityNone}).Addrs().Redis[0].String()
	for content, commands := range map[string][]string{
		"policies:\n  api: {token-bucket: {capacity: 5, rate: 1/s}}\n": {"check", "check --policies", "apply", "config diff"},
		"rules:\n  - {name: r, key: ip, limit: 5 1/s}\n":               {"check", "check --rules", "apply"},
		"domain: shop\ndescriptors: []\n":                              {"check", "check --envoy-rules", "apply"},
		"max-clients: 5\nlog-level: warn\n":                            {"check", "check --config", "status --config"},
		"# users\nuser app on >secret ~* +@all\n":                      {"check"},
		"127.0.0.1:1\n127.0.0.1:2\n":                                   {"resize --members"},
	} {
		for form, line := range map[string]int{
			"```yaml\n%s```\n": 1, "~~~\n%s~~~": 1, "\ufeff```yml\r\n%s```\r\n": 1, "Here it is:\n\n  ```\n%s  ```\n": 3, "%s```\n": 3,
		} {
			path := file(t, "pasted.yaml", fmt.Sprintf(form, content))
			for _, command := range commands {
				code, out, errs := piped("", []string{"STINT_ADDR=" + addr}, append(strings.Fields(command), path)...)
				_, after, _ := strings.Cut(out+errs, "pasted.yaml:")
				place, _, found := strings.Cut(strings.TrimPrefix(after, " line "), ": this line is a Markdown code fence")
				if code == cli.ExitOK || !found || strings.TrimSuffix(place, ":1") != fmt.Sprint(line) {
					t.Errorf("%s of %q in %q: exit code %d, %s%s", command, content, form, code, out, errs)
				}
			}
		}
	}
	wantTool(t, cli.ExitOK, []string{"check", file(t, "e.yaml", "domain: shop\ndescriptors:\n  - key: k\n    value: >-\n      ```\n    rate_limit: {unlimited: true}\n")}, "ok: ")
}

func TestAnErrorNamesANoBreakSpaceInAConfigFile(t *testing.T) {
	wantTool(t, cli.ExitFailure, []string{"check", "--config", file(t, "c.yaml", "max-clients:\u00a05\n")}, "line 1 has a no-break space")
}

func TestErrorsShowLettersAndEscapeControlCharacters(t *testing.T) {
	for value, want := range map[string]string{`clé`: `'clé'`, `"a\u202eb\e"`: `'a\xe2\x80\xaeb\x1b'`} {
		wantTool(t, cli.ExitFailure, []string{"check", file(t, "r.yaml", "rules:\n  - {name: r, limit: 5 1/s, key: "+value+"}\n")}, "unknown key "+want)
	}
}
