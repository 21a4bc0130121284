//go:build integration && unix

package harness

import "testing"

func TestTheServerStartsAndStops(t *testing.T) {
	p := Launch(t, Command{Args: []string{"--addr", "127.0.0.1:0", "--dir", t.TempDir()}})
	p.AwaitLog("msg=listening")
	p.Stop()
	if p.Running() || p.Crashed() {
		t.Errorf("after Stop: running %v, crashed %v", p.Running(), p.Crashed())
	}
}
