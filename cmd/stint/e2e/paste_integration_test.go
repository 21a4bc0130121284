//go:build integration && unix && !race

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestShownCommandsDoWhatTheySay pastes the commands for keys that strangers have chosen into a shell.
func TestShownCommandsDoWhatTheySay(t *testing.T) {
	t.Parallel()
	n := newNight(t, "2030-01-02 03:00:00")
	dir, path := t.TempDir(), pathToServer(t)
	paste := func(command string) {
		t.Helper()
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir, cmd.Env = dir, append(harness.Environ(), path, "STINT_TIMEOUT=1m")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%.200s: %v\n%.200s", command, err, out)
		}
	}
	expect(t, n.Do("POLICY", "SET", "p", "5", "1/h"), "OK")
	hostile := regexp.MustCompile("[^\n -~]")
	for i, key := range []string{
		"--end", "'; touch x; '", "$(touch x)", "`touch x`", "\x1b]0;title\a\x1b[2J", "a\nb\r\tc", "<script>alert(1)</script>", "\xff\xfe", `\x41\\`, "\u202egnp.exe", strings.Repeat("\x00'", 2040),
	} {
		key = fmt.Sprint(i, "#", key)
		if i%2 == 0 {
			expect(t, fmt.Sprint(n.Do("THROTTLE", "-"+key, "5", "1/h", "5")), "[1 5 0 0 18000000]") // no policy, and it begins as a flag does
			for _, command := range shown(n.says(1, "-", "why", fmt.Sprint(i, "#"))) {
				paste(command)
			}
			expect(t, n.Do("EXISTS", "-"+key), int64(0))
		}
		n.Do("LIMIT", "p", key, "5")
		text := n.says(1, "p:", "why", fmt.Sprint("p:", i, "#"))
		if found := hostile.FindString(text); found != "" {
			t.Errorf("%q reaches the terminal in %.200q", found, text)
		}
		commands := shown(text)
		if len(commands) != 3 {
			t.Fatalf("%.100q: %d commands in\n%.300s", key, len(commands), text)
		}
		for j, left := range []string{"[1 5 5 0 0 ok]", "[1 50 45 0 1800000 ok]", "[1 5 5 0 0 exempt]"} {
			n.Do("LIMIT", "p", key, "5")
			paste(commands[j])
			expect(t, fmt.Sprint(n.Do("LIMIT", "p", key, "1", "PEEK")), left)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("a key was run as a command: %v, %v", files, err)
	}
}

// shown are the commands in an answer.
func shown(text string) (all []string) {
	for line := range strings.SplitSeq(text, "\n") {
		if command, found := strings.CutPrefix(line, "  stint "); found {
			all = append(all, "stint "+command)
		}
	}
	return all
}
