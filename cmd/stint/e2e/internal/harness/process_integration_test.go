//go:build integration && unix

package harness

import (
	"strings"
	"testing"
)

func TestTheServerStartsAndStops(t *testing.T) {
	p := Launch(t, Command{Args: []string{"--addr", "127.0.0.1:0", "--dir", t.TempDir()}})
	p.AwaitLog("msg=listening")
	p.Stop()
	if p.Running() || p.Crashed() {
		t.Errorf("after Stop: running %v, crashed %v", p.Running(), p.Crashed())
	}
}

func shell(script string) Command { return Command{Program: "sh", Args: []string{"-c", script}} }

func TestRunSeparatesTheOutputsAndCleansTheEnvironment(t *testing.T) {
	t.Setenv("STINT_ADDR", "inherited")
	c := shell(`echo "$STINT_ADDR,$STINT_DIR"; echo log >&2; exit 3`)
	c.Env = []string{"STINT_DIR=given"}
	if code, stdout, stderr := Run(t, c); code != 3 || stdout != ",given\n" || stderr != "log\n" {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}

func TestOnlyAnUnrequestedExitIsACrash(t *testing.T) {
	killed := Launch(t, shell("echo ready; exec sleep 600"))
	killed.AwaitLog("ready")
	if !killed.Running() || killed.Crashed() {
		t.Error("a running process counts as ended")
	}
	killed.Kill()
	if killed.Running() || killed.Crashed() || killed.ExitCode() != -1 {
		t.Errorf("after Kill: running %v, crashed %v, exit code %d", killed.Running(), killed.Crashed(), killed.ExitCode())
	}

	var output strings.Builder
	c := shell("echo last words")
	c.Output = &output
	ended := Launch(t, c)
	ended.Wait()
	ended.Kill()
	if !ended.Crashed() || output.String() != "last words\n" {
		t.Errorf("after its own exit: crashed %v, output %q", ended.Crashed(), output.String())
	}
}
