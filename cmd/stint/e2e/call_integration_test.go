//go:build integration && unix

package e2e

import (
	"strings"
	"testing"
)

func TestCall(t *testing.T) {
	t.Parallel()
	s := start(t, "--requirepass", "secret")
	const first = "allowed    1\nlimit      2\nremaining  1\nwait_ms    0\nreset_ms   3600000\nreason     ok\n"
	for _, x := range []struct {
		args           string
		code           int
		stdout, stderr string // how they begin
	}{
		{"POLICY SET api 2 1/h", 0, "OK\n", ""},
		{"LIMIT api alice", 0, first, ""},
		{"LIMIT api alice 2", 3, "allowed    0\n", ""},
		{"LIMIT api alice 3", 3, "allowed    0\n", ""},
		{"POLICY GET api", 0, "name       api\nalgorithm  token-bucket\ncapacity   2\nrate       1/h\n", ""},
		{"DEL api:alice --addr 127.0.0.1:1", 2, "", "stint: --addr is an option of stint, so nothing was sent: put it right after \"stint call\", or write --"},
		{"DEL api:alice --db=1", 2, "", "stint: --db is an option"},
		{"DEL api:alice --password-file f", 2, "", "stint: --password-file is an option"},
		{"DEL api:alice --requirepass=hidden", 2, "", "stint: --requirepass is an option"},
		{"DEL api:alice -h 127.0.0.1", 2, "", "stint: -h is an option"},
		{"LIMIT api --help", 2, "", "stint: --help is an option"},
		{"DEL api:alice -addr 127.0.0.1:1", 2, "", "stint: -addr looks like the option --addr of stint, so nothing was sent"},
		{"DEL api:alice --adr 127.0.0.1:1", 2, "", "stint: --adr looks like the option --addr"},
		{"DEL api:alice -usr=bob", 2, "", "stint: -usr looks like the option --user"},
		{"DEL api:alice --DB 1", 2, "", "stint: --DB looks like the option --db"},
		{"DEL api:alice --confg f", 2, "", "stint: --confg looks like the option --config"},
		{"DEL api:alice -password-file f", 2, "", "stint: -password-file looks like the option --requirepass-file"},
		{"EXISTS api:alice", 0, "1\n", ""},
		{"PING -- --addr", 0, "--addr\n", ""},
		{"-- PING --addr", 0, "--addr\n", ""},
		{"PING -- -adr", 0, "-adr\n", ""},
		{"RPUSH plain - -1 -1.5 -inf -set -del -x --x --kez ---", 0, "10\n", ""},
		{"RPUSH dashes a -- b", 0, "3\n", ""},
		{"SET k -- EX 100", 0, "OK\n", ""},
		{"GET k", 0, "--\n", ""},
		{"NOPE -- a -- b --db -- c", 1, "", "stint: ERR unknown command 'NOPE', with args beginning with: '--' 'a' 'b' '--db' '--' 'c'"},
		{"PING --", 0, "--\n", ""},
		{"POLICY SET login 5 1/m FAIL closed BAN 3 1m 1h", 0, "OK\n", ""},
		{"policy set login 6 1/m", 0, "OK\n", "warning: policy login no longer has FAIL closed, BAN 3 1m 1h, because"},
		{"POLICY SET login 6 soon", 1, "", "stint: ERR invalid"},
		{"POLICY SET trial fixed-window 1000 3650d", 0, "OK\n", "warning: a fixed-window of 3650d is aligned to 1970"},
		{"-- PING", 0, "PONG\n", ""},
		{"PING -1", 0, "-1\n", ""},
		{"NOPE --x -1 -inf", 1, "", "stint: ERR unknown command 'NOPE', with args beginning with: '--x' '-1' '-inf'"},
		{"", 2, "", "Usage: stint call [options] COMMAND [ARGUMENT…]\n\nExamples:\n"},
		{"--timeout 0 PING", 2, "", "stint: --timeout: "},
		{"--requirepass wrong PING", 1, "", "stint: the server does not accept the password: WRONGPASS"},
		{"--requirepass= PING", 1, "", "stint: NOAUTH the server wants a password: give it with --password-file\n"},
	} {
		code, stdout, stderr := tool(t, append([]string{"call", "--addr", s.Addr, "--requirepass", "secret"}, strings.Fields(x.args)...)...)
		if code != x.code || !strings.HasPrefix(stdout, x.stdout) || !strings.HasPrefix(stderr, x.stderr) || (x.stdout == "") != (stdout == "") || (x.stderr == "") != (stderr == "") {
			t.Errorf("%s: exit code %d, want %d\n%s%s", x.args, code, x.code, stdout, stderr)
		}
	}
	if code, _, stderr := tool(t, "call", "--addr", "unix:/none/there", "PING"); code != 1 || !strings.HasPrefix(stderr, "stint: no server listens at unix:/none/there: start one") {
		t.Errorf("without a server: exit code %d, %s", code, stderr)
	}
}
