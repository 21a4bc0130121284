package embedded

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// wantTokens checks that HTTP and gRPC accept exactly the valid tokens.
func wantTokens(t *testing.T, s *Server, valid ...string) {
	t.Helper()
	conn := grpcOf(t, s)
	defer conn.Close()
	for _, token := range []string{"secret", "new-secret", "wrong", ""} {
		code := postJSON(s, token, annAsJSON).Code
		_, err := shouldRateLimit(withToken(t, token), conn)
		ok := code == http.StatusUnauthorized && status.Code(err) == codes.Unauthenticated
		if slices.Contains(valid, token) {
			ok = (code == http.StatusOK || code == http.StatusTooManyRequests) && err == nil
		}
		if !ok {
			t.Fatalf("token %q gets %d and %v, while %q are valid", token, code, err, valid)
		}
	}
}

func TestTheDocumentedRotationRejectsNoCheck(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/http.md")
	steps := regexp.MustCompile("(?m)^\\d\\. Run `cp (?:-p )?(\\S+) (\\S+)`").FindAllStringSubmatch(string(page), -1)
	validAfter := [][]string{{"secret"}, {"secret", "new-secret"}, {"new-secret"}}
	if err != nil || len(steps) != len(validAfter) {
		t.Fatalf("the steps are %q: %v", steps, err)
	}
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		configs := threeNodes(t, sim)
		path := func(i int, name string) string { return filepath.Join(filepath.Dir(configs[i].HTTPTokenFile), name) }
		var nodes [3]*Server
		for i := range nodes {
			configs[i] = forEnvoy(t, configs[i])
			configs[i].GRPCAddr = "127.0.0.1:0"
			must(os.WriteFile(path(i, "new-token"), []byte(" new-secret\t\r\n"), 0o600))
			nodes[i] = start(t, configs[i])
		}
		for _, s := range nodes {
			waitReady(t, s)
		}
		for step, cp := range steps {
			for i := range nodes {
				token, err := os.ReadFile(path(i, cp[1]))
				must(err)
				must(os.WriteFile(path(i, cp[2]), token, 0o600))
				if step == 0 || i == 0 { // after the first step, the manual allows a restart or a reload
					must(nodes[i].Shutdown(t.Context()))
					configs[i].HTTPPreviousTokenFile = path(i, "previous-token")
					nodes[i] = startReady(t, configs[i])
				} else {
					must(nodes[i].Reload(t.Context()))
				}
				wantTokens(t, nodes[i], validAfter[step]...)
			}
		}
	})
}

func TestBothTokensAreWatchedAndReloadTogether(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		w := &watching{T: t}
		previous := file(t, "previous", "secret\n")
		w.cfg = forEnvoy(t, Config{
			Network: sim.Host("n"), GRPCAddr: "127.0.0.1:0", HTTPPreviousTokenFile: previous,
			Watch: true, Logger: w.log.logger(), Standalone: &Standalone{},
		})
		w.s = start(t, w.cfg)
		w.edit(previous, " new-secret \n")
		wantTokens(t, w.s, "secret", "new-secret")
		for _, invalid := range []string{"", " \n", "# Managed by Ansible\n"} {
			w.edit(previous, invalid)
			w.edit(w.cfg.HTTPTokenFile, "new-secret\n")
			w.wantFailing("http-token-file")
			wantTokens(t, w.s, "secret", "new-secret")
		}
		w.edit(previous, "new-secret\n")
		w.wantFailing()
		wantTokens(t, w.s, "new-secret")
		if log := w.log.String(); strings.Contains(log, "new-secret") || !strings.Contains(log, "--http-previous-token-file") {
			t.Errorf("the log must name the option, and no token:\n%s", log)
		}
	})
}
