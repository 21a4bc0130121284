//go:build unix

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
)

// shell runs operator commands against a node, in virtual time.
type shell struct {
	b        *testbed
	node     *node
	dir      string
	stdin    io.Reader
	attended bool
	tap      func(pipeline []byte) // sees what a command is about to send
}

func (b *testbed) shell(n *node) *shell { return &shell{b: b, node: n, dir: b.T.TempDir()} }

func (s *shell) file(name, text string) string {
	path := filepath.Join(s.dir, name)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		s.b.T.Fatal(err)
	}
	return path
}

func (s *shell) run(args ...string) (code int, stdout, stderr string) {
	var server struct {
		Addr string `help:"A key of config files."`
	}
	g := &cli.Program{Ready: func() error { return nil }}
	g.Add(append([]*cli.Command{cli.New("serve", "", &server, nil)}, tools.Commands(g)...)...)
	var out, errs strings.Builder
	code = g.Run(&cli.Process{
		Args: args, Environ: []string{"STINT_ADDR=" + s.node.Addr()}, Stdin: s.stdin, Stdout: &out, Stderr: &errs,
		Attended: s.attended, Dial: s.dial,
	})
	return code, out.String(), errs.String()
}

func (s *shell) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := s.b.Dialer(harness.Operator)(ctx, network, addr)
	if err != nil || s.tap == nil {
		return c, err
	}
	return tapped{c, s.tap}, nil
}

type tapped struct {
	net.Conn
	tap func([]byte)
}

func (c tapped) Write(b []byte) (int, error) { c.tap(b); return c.Conn.Write(b) }

// want runs a command, and checks its exit code and a part of its output.
func (s *shell) want(code int, part string, args ...string) (stdout string) {
	s.b.T.Helper()
	got, stdout, stderr := s.run(args...)
	if got != code || !strings.Contains(stdout+stderr, part) {
		s.b.T.Fatalf("stint %.200q: exit code %d, want %d and %q:\n%.2000s%.2000s", args, got, code, part, stdout, stderr)
	}
	return stdout
}

func (s *shell) history() []render.KeptRevision {
	s.b.T.Helper()
	var out struct{ Revisions []render.KeptRevision }
	if err := json.Unmarshal([]byte(s.want(0, "", "config", "history", "--json")), &out); err != nil || out.Revisions == nil {
		s.b.T.Fatalf("%+v, %v", out, err)
	}
	return out.Revisions
}

func singleShell(b *testbed) *shell {
	n := b.Add("n")
	n.Config.MaxArgument = 4096
	n.Start()
	return b.shell(n)
}

func apiPolicy(capacity int) string {
	return fmt.Sprintf("policies:\n  api:\n    token-bucket:\n      rate: 1/d\n      capacity: %d\n", capacity)
}

const (
	loginPolicy = "  login:\n    fixed-window: {limit: 5, period: 1m}\n"
	loginRule   = "rules:\n- name: login\n  match: {path: /login}\n  key: ip\n  policy: login\n"
)

func envoyDomain(name string) string {
	return "domain: " + name + "\ndescriptors:\n- key: user\n  rate_limit:\n    unit: minute\n    requests_per_unit: 50\n"
}

func wantCapacity(t *testing.T, want int64, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		if got := n.Must("LIMIT", "api", n.Name, "0").([]any)[1]; got != want {
			t.Errorf("%s has the limit %v, want %d", n.Name, got, want)
		}
	}
}

func TestApplyShowsConfirmsAndRollsBack(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := singleShell(b)
		s.want(0, "There is no revision yet", "config", "history")
		s.want(1, "there is no revision yet", "config", "show")
		both, rules := s.file("both.yaml", apiPolicy(10)+loginPolicy), s.file("r.yaml", loginRule)
		s.want(1, "r.yaml:2:3: there is no policy", "apply", rules) // its policy would not exist
		s.want(0, "--if-revision 0", "apply", both, rules, "--dry-run")
		s.want(0, "Revision 1 is in force on every node.", "apply", both, rules, "--if-revision", "0", "--author", "ann")
		s.want(0, "Nothing changes", "apply", both)
		s.node.Must("OVERRIDE", "SET", "login", "eve", "BLOCK")

		api := s.file("api.yaml", apiPolicy(20))
		s.want(1, "login", "apply", api, "--yes") // the rule that stays needs it
		s.want(0, "~ api:", "config", "diff", s.file("next.yaml", apiPolicy(20)+loginPolicy))
		drop := []string{"apply", api, "--remove", "rules"}
		s.want(1, "give --yes", drop...)
		s.want(1, `"needs_confirmation": true`, append(drop, "--json")...)
		s.want(1, "revision 1 by", append(drop, "--yes", "--if-revision", "2")...)
		s.attended, s.stdin = true, strings.NewReader("\n")
		s.want(1, "nothing is changed", drop...)
		wantCapacity(t, 10, s.node)
		s.stdin = strings.NewReader("y\n")
		s.want(0, "Revision 2 is in force", drop...)
		wantCapacity(t, 20, s.node)
		s.attended = false

		s.want(0, "- login:", "config", "diff")
		s.want(0, "+ login:", "config", "diff", "2", "1")
		s.want(0, "Revisions 1 and 1 do not differ", "config", "diff", "1", "1")
		s.want(1, "revision 2 has no rules", "config", "show", "--kind", "rules")
		for _, action := range []string{"show", "diff", "rollback"} {
			s.want(1, "there is no revision 9: the history has revisions 1 to 2", "config", action, "9")
			s.want(2, "wants a revision", "config", action, "0")
		}
		s.want(0, "From revision 2 back to revision 1", "config", "rollback", "--dry-run")
		out := s.want(0, `"applied": true`, "config", "rollback", "--yes", "--json")
		if strings.Contains(out, "null") {
			t.Errorf("the JSON has null: %s", out)
		}
		wantCapacity(t, 10, s.node)
		if got := s.node.Must("LIMIT", "login", "eve").([]any)[0]; got != int64(0) {
			t.Error("the rollback has lost the block")
		}
		if all := s.history(); len(all) != 3 || all[0].Author != "user default (ann)" || all[2].Restores != 1 {
			t.Errorf("%+v", all)
		}
	})
}

func TestShownDocumentsCanBeAppliedAgain(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := singleShell(b)
		policies := apiPolicy(10) + strings.Repeat("# longer than an argument\r\n", 1000)
		s.file("envoy/a.yaml", strings.TrimSuffix(envoyDomain("a"), "\n"))
		s.file("envoy/b.yaml", "# its own marker\n---\n"+envoyDomain("b"))
		s.want(0, "Revision 1", "apply", s.file("p\x1b[2J\u009b.yaml", policies), filepath.Join(s.dir, "envoy"), s.file("c.yaml", envoyDomain("c")))
		if got := s.want(0, "", "config", "show", "--kind", "policies"); got != policies {
			t.Errorf("the text is %q", got)
		}
		for _, kind := range []string{"policies", "envoy-rules"} {
			s.stdin = strings.NewReader(s.want(0, "", "config", "show", "--kind", kind))
			s.want(0, "Nothing changes", "apply", "-")
		}
		for _, out := range []string{s.want(0, "p?[2J?.yaml", "config", "show"), s.want(0, `p\u001b[2J\u009b.yaml`, "config", "show", "--json")} {
			if strings.ContainsAny(out, "\x1b\u009b\r") {
				t.Errorf("control characters reach the terminal: %.200q", out)
			}
		}
	})
}

func TestApplyJoinsFilesOfPolicies(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := singleShell(b)
		api := s.file("api.yaml", "# Owned by the API team.\n"+apiPolicy(10))
		login := s.file("login.yaml", "policies:\n"+loginPolicy+"\n\n  slow:   {fixed-window: {limit: 1, period: 90d}}\n")
		out := s.want(0, login+":6:34: ", "apply", login, s.file("rules.yaml", loginRule), api)
		if strings.Count(out, ".yaml:") != 1 {
			t.Errorf("want one warning:\n%s", out)
		}
		wantCapacity(t, 10, s.node)
		s.node.Must("LIMIT", "login", "k")

		// Neither another order nor the stored text is a change.
		s.want(0, "", "apply", api, login, api)
		stored := s.want(0, "# Owned by the API team.", "config", "show", "--kind", "policies")
		s.want(0, "", "apply", s.file("stored.yaml", stored))
		s.want(0, "~ api", "config", "diff", login, s.file("next.yaml", apiPolicy(20)))

		for text, want := range map[string]string{
			apiPolicy(10):                 `bad.yaml:2: the policy "api" is also in ` + api + ":3",
			"policies:\n  b: 1\n  c: 2\n": "\nstint: " + filepath.Join(s.dir, "bad.yaml:3:"),
			"policies:\n  b: {x: 1}\n":    "bad.yaml:2:7: unknown key",
			"policies:\n":                 "bad.yaml:1:1: policies has no value",
		} {
			s.want(1, want, "apply", "--yes", s.file("bad.yaml", text), api, login)
		}
		if all := s.history(); len(all) != 1 {
			t.Errorf("%+v", all)
		}

		s.want(0, "Revision 2", "apply", "--yes", login, s.file("next.yaml", apiPolicy(20)))
		s.want(0, "Revision 3", "config", "rollback", "--yes")
		wantCapacity(t, 10, s.node)
	})
}

func TestApplyTakesAShortenedFile(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := singleShell(b)
		s.want(0, "Revision 1", "apply", s.file("api.yaml", apiPolicy(1000)+"    shadow: true\n"))
		s.want(0, "Revision 2", "apply", s.file("api.yaml", apiPolicy(1000)))
		s.want(0, "Revision 3", "apply", s.file("api.yaml", strings.TrimSpace(apiPolicy(10))))
		wantCapacity(t, 10, s.node)
		login := s.file("login.yaml", "policies:\n"+strings.TrimRight(loginPolicy, "\n"))
		s.want(0, "Revision 4", "apply", login, s.file("api.yaml", strings.TrimSpace(apiPolicy(20))))
		wantCapacity(t, 20, s.node)
	})
}
