//go:build integration && unix

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// noOthers closes what a shell has inherited, make's pipes for one: they would count
// against a limit on open files, which is on their numbers.
const noOthers = "exec 3<&- 4<&- 5<&- 6<&- 7<&- 8<&- 9<&-; "

// limited runs the binary under a limit on open files, as ulimit sets it, to
// its end.
func limited(t *testing.T, limit string, args ...string) (code int, output string) {
	t.Helper()
	script := noOthers + "ulimit " + limit + ` && exec "$0" "$@"`
	code, stdout, stderr := harness.Run(t, harness.Command{Program: "sh", Args: append([]string{"-c", script, harness.Binary(t)}, args...)})
	return code, stdout + stderr
}

// TestTooFewOpenFilesAreRefused starts the server and the tools with so few
// that Go's runtime would crash later, and with so few that no client would be served.
// Below 8 the runtime crashes before main: Raft's package reads random numbers when
// it is loaded, which takes a timer.
func TestTooFewOpenFilesAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, limit := range []string{"-n 8", "-n 9", "-n 10", "-n 12", "-n 32"} {
		for _, args := range [][]string{
			{"--addr", "127.0.0.1:0", "--dir", dir},
			{"--addr", "127.0.0.1:0", "--dir", dir, "--config", filepath.Join(dir, "none")},
			{"--addr", "127.0.0.1:0", "--durability", "none", "--requirepass-file", filepath.Join(dir, "none")},
			{"inspect", dir}, {"backup", "--dir", dir, filepath.Join(dir, "b")},
		} {
			if limit == "-n 32" && (args[0] == "inspect" || args[0] == "backup" || (len(args) == 6 && args[4] == "--config")) {
				continue // they are refused for another reason
			}
			code, output := limited(t, limit, args...)
			if code != 1 || !strings.HasPrefix(output, "stint: the open file limit is ") || strings.Count(output, "\n") != 1 {
				t.Errorf("ulimit %s, %q: exit code %d, %.300s", limit, args, code, output)
			}
		}
		if code, output := limited(t, limit, "version"); code != 0 {
			t.Errorf("ulimit %s, version: exit code %d, %.300s", limit, code, output)
		}
	}
}

// TestTheLeastOfOpenFilesServes starts with as few as are accepted, and wants
// clients served and the state kept.
func TestTheLeastOfOpenFilesServes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := launchBy(t, []string{"sh", "-c", noOthers + `ulimit -n 33 && exec "$0" "$@"`}, "--dir", dir)
	s.awaitListening()
	s.AwaitLog("open file limit is too low for --max-clients")
	var clients []*Conn
	for range 10 {
		clients = append(clients, s.Dial())
	}
	for _, c := range clients {
		expect(t, c.Do("PING"), "PONG")
	}
	spend(clients[0], "a", 10, 3)
	expect(t, clients[1].Do("SAVE"), "OK")
	s.Stop()
	left(start(t, "--dir", dir).Dial(), "a", 10, 997)
}

// TestTheSoftLimitOnOpenFilesIsRaised gives a soft limit that --max-clients does
// not fit into, below a hard one that it does.
func TestTheSoftLimitOnOpenFilesIsRaised(t *testing.T) {
	t.Parallel()
	s := launchBy(t, []string{"sh", "-c", noOthers + `ulimit -Sn 20 && exec "$0" "$@"`}, "--max-clients", "100", "--durability", "none")
	s.awaitListening()
	if strings.Contains(s.Log(), "open file limit is too low") {
		t.Errorf("the limit was not raised:\n%s", s.Log())
	}
	for range 60 { // each is open until the test ends
		expect(t, s.Dial().Do("PING"), "PONG")
	}
}

// TestUnknownVariablesAreWarnedOf gives the server one that no command knows,
// one that a tool knows, and one that Kubernetes makes.
func TestUnknownVariablesAreWarnedOf(t *testing.T) {
	t.Parallel()
	s := launchBy(t, []string{"env", "STINT_DIRR=x", "STINT_KEYS=true", "STINT_SERVICE_HOST=x"}, "--durability", "none")
	s.awaitListening()
	s.Stop() // completes the log
	if strings.Count(s.Log(), "variable that matches no option") != 1 || !strings.Contains(s.Log(), "name=STINT_DIRR") {
		t.Errorf("want a warning of STINT_DIRR alone:\n%s", s.Log())
	}
}
