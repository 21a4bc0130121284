//go:build integration && unix

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// tools make curl and redis-cli write what they show on a terminal.
const tools = `
curl() { command curl -s "$@" | tr -d '\r'; }
redis-cli() { command redis-cli --no-raw "$@"; }
`

var fence = regexp.MustCompile("(?ms)^```(sh|text|go)\n(.*?)^```$")

// blocks are the fenced blocks of a document of the repository that the tests
// read: the language and the text of each.
func blocks(t *testing.T, path string) [][]string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../../..", path))
	if err != nil {
		t.Fatal(err)
	}
	return fence.FindAllStringSubmatch(string(data), -1)
}

// documentedPort is a whole word, because the digits also turn up in random ports and temporary directories.
var documentedPort = regexp.MustCompile(`\b6390\b`)

// script is bash running text at the root of the repository, with the port of
// the documents replaced by the server's. It skips the test if text calls a tool that is missing.
func script(t *testing.T, text, port string, env []string) *exec.Cmd {
	for _, program := range []string{"curl", "redis-cli", "redis-benchmark"} {
		if strings.Contains(text, program+" ") {
			harness.NeedProgram(t, program)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-euc", tools+documentedPort.ReplaceAllString(text, port))
	cmd.Dir, cmd.Env = "../../..", append(env, "PORT="+port)
	// In a group of its own, so that make and the server end together.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// shows says whether the output begins with what a document shows, line by
// line. A line with … stands for what begins like it.
func shows(shown, output string) bool {
	got := strings.Split(strings.ReplaceAll(output, "\r", ""), "\n")
	for i, want := range strings.Split(strings.TrimSuffix(shown, "\n"), "\n") {
		if i >= len(got) {
			return false
		}
		if before, _, found := strings.Cut(want, "…"); want != got[i] && (!found || !strings.HasPrefix(got[i], before)) {
			return false
		}
	}
	return true
}

func TestShows(t *testing.T) {
	for _, c := range []struct {
		shown, output string
		want          bool
	}{
		{"+OK\n", "+OK\r\n", true},
		{"+OK\n", "+OKAY\r\n", false},
		{"a\n", "a\nb\n", true},
		{"a\nb\n", "a\n", false},
		{"5) (integer) …\n", "5) (integer) 17\n", true},
		{"5) (integer) …\n", "4) (integer) 17\n", false},
	} {
		if got := shows(c.shown, c.output); got != c.want {
			t.Errorf("shows(%q, %q) is %v", c.shown, c.output, got)
		}
	}
}

// runBlocks runs the sh blocks in order and compares the text block after each
// with its output, by the function given. run runs one block. It returns how
// many were run and compared.
func runBlocks(t *testing.T, list [][]string, equal func(shown, output string) bool, run func(text string) string) (ran, compared int) {
	t.Helper()
	output := ""
	for _, b := range list {
		switch kind, text := b[1], b[2]; kind {
		case "text":
			if !equal(text, output) {
				t.Errorf("the document shows\n%s\nbut it is\n%s", text, output)
			}
			compared++
		case "sh":
			output = run(text)
			ran++
		}
	}
	return ran, compared
}

// TestDocumentedInfoFields looks up each field of the tables of docs/reference/info.md in
// what the server replies.
func TestDocumentedInfoFields(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../../docs/reference/info.md")
	if err != nil {
		t.Fatal(err)
	}
	info, ok := start(t).Dial().Do("INFO").(string)
	if !ok {
		t.Fatal("INFO replies no text")
	}
	n := 0
	for row := range strings.Lines(string(data)) {
		if !strings.HasPrefix(row, "| `") {
			continue
		}
		field, _, _ := strings.Cut(row[2:], " |")
		for _, name := range regexp.MustCompile("`[a-z_]+`").FindAllString(field, -1) {
			name = strings.Trim(name, "`")
			n++
			if !strings.Contains(info, "\n"+name+":") {
				t.Errorf("INFO has no %s", name)
			}
		}
	}
	if n < 35 {
		t.Errorf("%d fields are documented, want at least 35", n)
	}
}
