//go:build integration && unix

package e2e

import (
	"strings"
	"testing"
	"time"
)

func TestImportOverTLS(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	source, addr := startTLS(t, a, "--tls-ca", a.File)
	target := start(t)
	source.Dial().Do("SET", "k", "7")
	cert, key := a.Issue("importer", time.Now().Add(time.Hour), "importer")
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{1, "or skip the check with --source-insecure", []string{"rediss://" + addr}},
		{1, "--source-insecure", []string{"rediss://" + addr + "?ssl_cert_reqs=none", "--source-cacert", a.File, "--source-sni", "other.test"}},
		{1, "with --source-cert and --source-key", []string{"rediss://" + addr, "--source-insecure"}},
		{1, "does not speak TLS", []string{"rediss://" + source.Addr}},
		{0, "1 copied", []string{"rediss://" + addr, "--source-cacert", a.File, "--source-cert", cert, "--source-key", key}},
		{0, "1 unchanged", []string{"rediss://" + addr, "--source-insecure", "--source-cert", cert, "--source-key", key}},
		{0, "1 unchanged", []string{"rediss://" + addr + "?ssl_cert_reqs=none&ssl_certfile=" + cert + "&ssl_keyfile=" + key}},
	} {
		code, stdout, stderr := tool(t, append([]string{"import", "--addr", target.Addr}, c.args...)...)
		if code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%q: exit code %d, want %d and %q:\n%s%s", c.args, code, c.code, c.want, stdout, stderr)
		}
	}
}
