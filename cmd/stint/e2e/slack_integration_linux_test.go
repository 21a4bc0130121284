//go:build integration

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// procFile reads a file of a process or thread.
func procFile(t *testing.T, id any, name string) string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprint("/proc/", id, "/", name))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSuffix(string(b), "\n")
}

// slackShell is a wrapper that gives itself a timer slack and then runs script, in which "$@" is the server's command line.
func slackShell(ns int, script string) []string {
	return []string{"bash", "-c", fmt.Sprintf("echo %d >/proc/self/timerslack_ns; %s", ns, script), "bash"}
}

func TestEveryThreadOfAServerWithOneLoopHasTheTimerSlack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script       string
		before, want int
	}{
		"the kernel's default":  {`exec "$@"`, 50_000, 1_000_000},
		"found in PATH":         {`PATH=${1%/*}; exec "${1##*/}" serve "${@:2}"`, 50_000, 1_000_000},
		"the operator's choice": {`exec "$@"`, 20_000, 20_000},
		"argv[0] is no program": {`exec -a limiter "$@"`, 50_000, 50_000},
		"argv[0] is another":    {`exec -a false "$@"`, 50_000, 50_000},
	} {
		t.Run(name, func(t *testing.T) {
			slacks := threadsBySlack(t, launchBy(t, slackShell(c.before, c.script), "--event-loops", "1"))
			if len(slacks) != 1 || slacks[c.want] == 0 {
				t.Errorf("threads by their slack in ns: %v, want only %d", slacks, c.want)
			}
		})
	}
}

func TestSeveralEventLoopsLowerTheTimerSlack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		durability string
		before     int
		want       []int
	}{
		"a single node":         {"interval", 50_000, []int{50_000, 1_000_000}},
		"the operator's choice": {"interval", 20_000, []int{20_000}},
		"a Raft log":            {"strict", 50_000, []int{1_000_000}},
	} {
		t.Run(name, func(t *testing.T) {
			s := launchBy(t, slackShell(c.before, `exec "$@"`), "--event-loops", "2", "--durability", c.durability)
			slacks := threadsBySlack(t, s)
			if !slices.Equal(slices.Sorted(maps.Keys(slacks)), c.want) {
				t.Errorf("threads by their slack in ns: %v, want %v", slacks, c.want)
			}
		})
	}
}

// threadsBySlack lets a server decide, and counts its threads by their timer slack in ns.
func threadsBySlack(t *testing.T, s *Server) map[int]int {
	t.Helper()
	s.awaitListening()
	spend(s.Dial(), "key", 10, 7)
	threads, err := os.ReadDir(fmt.Sprint("/proc/", s.Pid(), "/task"))
	if err != nil || len(threads) < 3 {
		t.Fatalf("%d threads (%v), want the first, sysmon and more", len(threads), err)
	}
	slacks := map[int]int{}
	for _, thread := range threads {
		text, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if os.IsPermission(err) {
			t.Skip("needs CAP_SYS_NICE to read the timer slack of another process")
		}
		slack, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 after an error, which no test wants
		slacks[slack]++
	}
	return slacks
}

// TestTheTimerSlackChangesNothingElse compares a server that executes itself again with one that does not.
func TestTheTimerSlackChangesNothingElse(t *testing.T) {
	t.Parallel()
	link, dir := filepath.Join(t.TempDir(), "a-link-with-a-long-name"), t.TempDir()
	if err := os.Symlink(harness.Binary(t), link); err != nil {
		t.Fatal(err)
	}
	// A pipe can be read only once.
	script := `trap '' TSTP; ulimit -Sn 256; exec 7</dev/zero 8< <(echo 'max-clients: 77'); exec ` + link + ` "${@:2}"`
	look := func(slack int) []string {
		s := launchBy(t, slackShell(slack, script), "--dir", dir, "--config", "/dev/fd/8")
		s.awaitListening()
		defer s.Stop()
		if _, out, _ := tool(t, "call", "--addr", s.Addr, "CONFIG", "GET", "maxclients"); !strings.Contains(out, "77") {
			t.Errorf("with a slack of %d ns, the config file was not read: %s", slack, out)
		}
		inherited, err := os.Readlink(fmt.Sprint("/proc/", s.Pid(), "/fd/7"))
		if err != nil {
			t.Fatal(err)
		}
		seen := []string{inherited}
		for _, name := range []string{"comm", "cmdline", "environ", "limits"} {
			seen = append(seen, procFile(t, s.Pid(), name))
		}
		for line := range strings.Lines(procFile(t, s.Pid(), "status")) {
			if strings.HasPrefix(line, "SigIgn:") {
				seen = append(seen, line)
			}
		}
		return seen
	}
	got, want := look(50_000), look(20_000)
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("after the second exec: %q\nwithout: %q", got[i], want[i])
		}
	}
}
