//go:build integration && unix

package e2e

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// lasting is used before a restart, and has to be there after it: at that time for a
// minute still.
var lasting = []contract.Step{
	{Line: "POLICY SET api token-bucket 10 1/m UNIT content-bytes FAIL open JITTER 0 SCALE 90", Want: "OK"},
	{Line: "POLICY SET login fixed-window 1 1h BAN 1 1m 5m", Want: "OK"},
	{Line: "POLICY SET jobs concurrency 2 2m", Want: "OK"},
	{Line: "POLICY SET quota calendar-window 10 month TZ Asia/Tokyo", Want: "OK"},
	{Line: "POLICY SET gone concurrency 2 2m", Want: "OK"},
	{Line: "POLICY DEL gone", Want: "1"},
	{Line: "OVERRIDE SET api vip 50 9/m FOR 2m NOTE launch", Want: "OK"},
	{Line: "OVERRIDE SET api bot BLOCK", Want: "OK"},
	{Line: "LIMIT api k 4", Want: "[1 9 5 0 266667 ok]"},
	{Line: "LIMIT quota k 4", Want: "[1 10 6 0 2646000000 ok]"},
	{Line: "LIMIT login k", Want: "[1 1 0 0 3600000 ok]"},
	{Line: "LIMIT login k", Want: "[0 1 0 3600000 3600000 banned]"},
	{Line: "LIMIT login new 2", Want: "[0 1 0 -1 300000 banned]"},
	{Line: "LIMIT jobs k 2 ID a", Want: "[1 2 0 0 120000 ok a]"},
	{Line: "ACQUIRE lock 1 3m ID b", Want: "[1 1 0 0 180000 b]"},
}

// TestPoliciesLeasesAndBansOutliveARestart moves on by a minute while the server is away:
// it was stopped in order, or killed after a SAVE, or killed where no SAVE is needed.
func TestPoliciesLeasesAndBansOutliveARestart(t *testing.T) {
	t.Parallel()
	saved := func(s *Server) {
		expect(t, s.Dial().Do("SAVE"), "OK")
		s.Kill()
	}
	interval := func(t *testing.T, dir string, more ...string) *Server {
		return start(t, append([]string{"--dir", dir, "--interval", "1h"}, more...)...)
	}
	for name, c := range map[string]struct {
		start func(t *testing.T, dir string, more ...string) *Server
		end   func(*Server)
	}{
		"stopped": {interval, (*Server).Stop},
		"killed":  {interval, saved},
		"journal": {interval, (*Server).Kill},
		"strict":  {strict, (*Server).Kill},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := c.start(t, dir, "--enable-debug-command")
			p := &contract.Place{Do: s.Dial().Do}
			p.Next()
			p.Steps(t, lasting...)
			policies := contract.Text(p.Do("POLICY", "LIST"))
			if strings.Count(policies, "algorithm") != 4 {
				t.Fatalf("the policies are %s", policies)
			}
			c.end(s)

			s = c.start(t, dir, "--enable-debug-command", "--debug-clock", strconv.FormatInt(p.Now()+60_000_000_000, 10))
			p = &contract.Place{Do: s.Dial().Do}
			p.Steps(t, []contract.Step{
				{Line: "POLICY LIST", Want: policies},
				{Line: "LIMIT api k 0", Want: "[1 9 5 0 206667 ok]"},
				{Line: "LIMIT quota k 7", Want: "[0 10 6 2645940000 2645940000 quota]"},
				{Line: "LIMIT login k", Want: "[0 1 0 3540000 3540000 banned]"},
				{Line: "LIMIT login new", Want: "[0 1 0 240000 240000 banned]"},
				{Line: "LIMIT jobs k ID b", Want: "[0 2 0 60000 60000 quota nil]"},
				{Line: "LIMIT jobs k 2 ID a", Want: "[1 2 0 0 120000 ok a]"},
				{Line: "RELEASE lock b", Want: "1"},
				{Line: "FLUSHALL", Want: "OK"},
				{Line: "POLICY LIST", Want: policies},
				{Line: "OVERRIDE LIST api", Want: "[[key bot override BLOCK override_ms -1 note ] [key vip override 50 9/m override_ms 60000 note launch]]"},
				{Line: "LIMIT api bot", Want: "[0 9 0 -1 -1 blocked]"},
				{Line: "DEBUG RESET", Want: "OK"},
				{Line: "POLICY LIST", Want: "[]"},
			}...)
		})
	}
}
