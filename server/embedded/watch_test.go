package embedded

import (
	"context"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/internal/watch"
	"github.com/stint-dev/stint/server/rules"
)

// watching is a server with every reloadable file that needs no port, on virtual time.
type watching struct {
	*testing.T
	s   *Server
	cfg Config
	log logBuffer
}

func envoyDomain(name string) string {
	return "domain: " + name + "\ndescriptors:\n- {key: k, rate_limit: {unit: hour, requests_per_unit: 5}}\n"
}

func startWatching(t *testing.T, automatic bool) *watching {
	w := &watching{T: t}
	w.cfg = Config{
		Watch: automatic, Logger: w.log.logger(), Standalone: &Standalone{},
		PoliciesFile: file(t, "p.yaml", policiesWith(5)), RulesFile: file(t, "r.yaml", "rules:\n- policy: api\n"),
		EnvoyRulesPath: filepath.Dir(file(t, "a.yaml", envoyDomain("a"))),
		PasswordFile:   file(t, "pw", "old\n"), HTTPTokenFile: file(t, "token", "old\n"),
	}
	w.s = start(t, w.cfg)
	w.pass(time.Millisecond)
	return w
}

func (w *watching) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// edit writes a file in place, and waits as long as a reload may take.
func (w *watching) edit(path, text string) {
	w.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		w.Fatal(err)
	}
	w.pass(3 * time.Second)
}

// check makes a request that passes the token, the rules and the policy, and returns its RateLimit-Policy.
func (w *watching) check(token string) string {
	r, response := httptest.NewRequest("GET", "http://localhost/check", nil), httptest.NewRecorder()
	r.Header.Set("X-Stint-Token", token)
	w.s.Handler().ServeHTTP(response, r)
	return response.Header().Get("RateLimit-Policy")
}

func (w *watching) hasPassword(password string) bool {
	return w.s.info.Password.Required() && w.s.info.Password.Check([]byte(password))
}

// wantFailing checks that INFO, the problems and the metrics agree on which files are failing.
func (w *watching) wantFailing(options ...string) {
	w.Helper()
	info, metrics := infoOf(w.s), get(w.s.AdminHandler(), "/metrics").Body.String()
	ok := info["reload_failing"] == strings.Join(options, ",") && len(health.Judge(info)) == len(options)
	for _, f := range w.s.files {
		series := `stint_rules_failing{option="` + f.Option + `"}`
		if f.Option == "policies" {
			series = "stint_policies_failing"
		}
		ok = ok && strings.Contains(metrics, "\n"+series+" 1\n") == slices.Contains(options, f.Option)
	}
	if !ok {
		w.Fatalf("INFO has %q, the problems are %v; want %v there and in the metrics\n%s", info["reload_failing"], health.Judge(info), options, &w.log)
	}
}

func TestWatchReloadsOnlyWhatHasChanged(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := startWatching(t, true)
		w.s.redis.SetPassword("by-command")
		w.edit(w.cfg.PoliciesFile, policiesWith(7))
		w.edit(w.cfg.RulesFile, "rules:\n- {policy: api, name: renamed}\n")
		w.edit(w.cfg.HTTPTokenFile, "new\n")
		if got := w.check("new"); !strings.HasPrefix(got, `"renamed";q=7;`) || w.check("old") != "" {
			t.Errorf("the policy is %q", got)
		}
		second := filepath.Join(w.cfg.EnvoyRulesPath, "b.yaml")
		w.edit(second, envoyDomain("b"))
		added := len(w.s.envoyRules.Origins())
		os.Remove(second)
		w.pass(3 * time.Second)
		if added != 2 || len(w.s.envoyRules.Origins()) != 1 {
			t.Errorf("%d Envoy limits, then %d", added, len(w.s.envoyRules.Origins()))
		}
		w.edit(w.cfg.PasswordFile, "")
		w.edit(w.cfg.PasswordFile, "old\n")
		if !w.hasPassword("by-command") {
			t.Error("CONFIG SET requirepass is undone")
		}
		w.edit(w.cfg.PasswordFile, "#new\n")
		if !w.hasPassword("#new") {
			t.Error("the password is not reloaded")
		}
		w.wantFailing()
		if log := w.log.String(); strings.Contains(log, "SIGHUP") || strings.Count(log, `msg="watch: `) != 8 {
			t.Errorf("the log:\n%s", log)
		}
	})
}

func TestAFailedReloadIsReportedWithoutWatch(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := startWatching(t, false)
		w.edit(w.cfg.PasswordFile, "")
		w.edit(w.cfg.HTTPTokenFile, "")
		w.wantFailing()
		if err := w.s.reloadFile(t.Context(), "http-token-file", "TEST"); err == nil || !strings.Contains(w.log.String(), "TEST: the HTTP token") {
			t.Errorf("%v\n%s", err, &w.log)
		}
		w.wantFailing("http-token-file")
		w.s.Reload(t.Context())
		w.wantFailing("http-token-file", "requirepass-file")
		w.edit(w.cfg.PasswordFile, "new\n")
		w.s.Reload(t.Context())
		w.wantFailing("http-token-file")
		if err := w.s.reloadFile(t.Context(), "tls-cert", watch.Signal); err == nil {
			t.Error("a file that is not set is reloaded")
		}
	})
}

// noQuorum is a store whose updates hang.
type noQuorum struct{ store.Store }

func (noQuorum) Update(ctx context.Context, _ func(*engine.Tx)) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestWithoutRevisionsALaterLeaderClearsAFailedReload(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := &watching{T: t, s: start(t, Config{})}
		source, err := rules.Open(file(t, "p.yaml", policiesWith(7)), false, w.log.logger())
		if err != nil {
			t.Fatal(err)
		}
		if err = source.Load(t.Context(), watch.Attempt{Trigger: watch.Signal}, noQuorum{}); err == nil || ignoreUnappliedError(err) != nil || w.s.policiesAppliedSinceError(err) {
			t.Fatalf("without a quorum: %v", err)
		}
		w.replicate(policiesWith(7))
		if !w.s.policiesAppliedSinceError(err) {
			t.Error("the reload still counts as failed")
		}
	})
}

// takingOffice is a store that refuses updates until a time.
type takingOffice struct {
	store.Store
	until time.Time
}

func (s takingOffice) Update(context.Context, func(*engine.Tx)) error {
	if time.Now().Before(s.until) {
		return store.ErrNotLeader
	}
	return nil
}

func TestAReloadWaitsForALeaderThatIsTakingOffice(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		for leads, want := range map[bool]error{true: nil, false: store.ErrNotLeader} {
			s := leaderWaitStore{takingOffice{until: time.Now().Add(time.Second)}, func() bool { return leads }}
			if err := s.Update(t.Context(), nil); err != want {
				t.Errorf("leader %t: %v, want %v", leads, err, want)
			}
		}
	})
}

func TestWatchRenewsCertificates(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		w := &watching{T: t}
		ca := issue(t, nil, inDays(900))
		var r Raft
		issue(t, ca, inDays(100)).trusting(ca.cert).install(t, &r)
		s := start(t, Config{
			Network: sim.Host("server"), Addrs: []string{"tls:" + sim.Addr()}, Watch: true, Logger: w.log.logger(), Standalone: &Standalone{},
			TLSCert: r.TLSCert, TLSKey: r.TLSKey, TLSCA: r.TLSCA,
		})
		want := func(c *testCert, inUse bool, errs int) {
			t.Helper()
			_, failing := s.fileForOption("tls-cert").State()
			if log := w.log.String(); s.secrets.certs.Info().NotAfter.Equal(c.NotAfter.Truncate(time.Second)) != inUse || failing == inUse ||
				strings.Count(log, "level=ERROR") != errs || strings.Contains(log, "SIGHUP") {
				t.Fatalf("failing %t with %+v\n%s", failing, s.secrets.certs.Info(), log)
			}
		}
		w.pass(time.Millisecond)

		short := issue(t, ca, inDays(1)) // the warning that it expires soon advises no SIGHUP
		w.edit(r.TLSCert, short.cert)
		want(short, false, 1)
		w.edit(r.TLSKey, short.key)
		want(short, true, 1)

		early := issue(t, ca, inDays(200), func(c *testCert) { c.NotBefore = time.Now().Add(time.Minute) })
		early.trusting(ca.cert).install(t, &r)
		w.pass(50 * time.Second)
		want(early, false, 2)
		w.pass(20 * time.Second)
		want(early, true, 2)
	})
}

func TestWatchRenewsRaftCertificates(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ca, cfg := issue(t, nil, inDays(900)), threeNodes(t, sim)[0]
		cfg.Watch = true
		issue(t, ca, inDays(100)).trusting(ca.cert).install(t, &cfg.Raft)
		s, next := start(t, cfg), issue(t, ca, inDays(200))
		pemFiles{next.cert, ca.key, ca.cert}.install(t, &cfg.Raft)
		if err := s.Reload(t.Context()); err == nil || infoOf(s)["reload_failing"] != "raft-tls-cert" {
			t.Fatalf("with the wrong key: %v, %q", err, infoOf(s)["reload_failing"])
		}
		next.trusting(ca.cert).install(t, &cfg.Raft)
		testnet.Eventually(t, "the certificate is renewed", func() bool {
			i := infoOf(s)
			return i["reload_failing"] == "" && i.Number("raft_tls_certificate_valid_until") == next.NotAfter.Unix()
		})
	})
}
