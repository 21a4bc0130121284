package embedded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/persist"
)

func TestTheZeroConfigIsSafe(t *testing.T) {
	t.Chdir(t.TempDir())
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	procs, s := runtime.GOMAXPROCS(0), start(t, Config{})
	r := redisOf(t, s)
	for name, want := range map[string]string{"protected-mode": "yes", "durability": "none", "maxclients": "10000", "slowlog-max-len": "128", "bind": ""} {
		if got, ok := r.ConfigGet(t.Context(), name).Val()[name]; got != want || !ok {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if info := do(t, r, "INFO", "server"); !strings.Contains(info, "stint_version:"+BuildVersion()+"\r\n") {
		t.Errorf("stint status would not know it:\n%s", info)
	}
	if err := errors.Join(s.Backup(t.Context(), io.Discard), s.Err(), s.Shutdown(t.Context())); err != nil {
		t.Error(err)
	}
	runtime.ReadMemStats(&after)
	if left, _ := os.ReadDir("."); len(left) > 0 || len(s.Addrs().Redis) > 0 || s.Addrs().HTTP != nil {
		t.Errorf("files %v, addresses %v", left, s.Addrs())
	}
	if runtime.GOMAXPROCS(0) != procs || after.NumForcedGC != before.NumForcedGC || get(http.DefaultServeMux, "/debug/pprof/").Code != 404 {
		t.Error("the process has been changed")
	}
}

// countOpenFiles reads names alone. On macOS os.ReadDir also calls lstat, which fails on a descriptor such as the poller's.
func countOpenFiles(t *testing.T) int {
	t.Helper()
	dir, err := os.Open("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}

func TestAFailedStartLeavesNothingOpen(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	busy := taken.Addr().String()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // finalizers would close files
	for _, durability := range []Durability{DurabilityInterval, DurabilityStrict} {
		const free = "127.0.0.1:0"
		good := Config{Dir: t.TempDir(), Durability: durability, Addrs: []string{testnet.Addr(t)}, ClusterAddr: free, HTTPAddr: free, AdminAddr: free, PprofAddr: free, Logger: slog.New(slog.DiscardHandler)}
		s := start(t, good)
		take(t, clientOf(t, client.Options{Direct: s}), "k")
		if _, err := Start(t.Context(), good); !errors.Is(err, persist.ErrLocked) {
			t.Errorf("a second server on the directory: %v", err)
		}
		s.Shutdown(t.Context())
		for want, spoil := range map[string]func(*Config){
			"with Config.Addrs":                    func(c *Config) { c.Addrs = append(c.Addrs, busy) },
			"with Config.ClusterAddr":              func(c *Config) { c.ClusterAddr = busy },
			"with Config.HTTPAddr":                 func(c *Config) { c.HTTPAddr = busy },
			"with Config.AdminAddr":                func(c *Config) { c.AdminAddr = busy },
			"with Config.PprofAddr":                func(c *Config) { c.PprofAddr = busy },
			"with Config.Raft.Addr":                func(c *Config) { c.Durability, c.Raft = "", Raft{NodeID: "a", Addr: busy} },
			"Config.PoliciesFile: ":                func(c *Config) { c.PoliciesFile = file(t, "p.yaml", "policies: 7") },
			"Config.RulesFile: ":                   func(c *Config) { c.RulesFile = "/not/there" },
			"Config.PasswordFile: ":                func(c *Config) { c.PasswordFile = "/not/there" },
			"Config.Dir: a directory is needed":    func(c *Config) { c.Dir = "" },
			"Config.Interval: -1s is negative":     func(c *Config) { c.Interval = -time.Second },
			"Config.SlowlogMaxLen: -1 is negative": func(c *Config) { c.SlowlogMaxLen = new(-1) },
			"give Config.Raft.Addr too":            func(c *Config) { c.Raft.NodeID = "a" },
		} {
			cfg, running := good, goleak.IgnoreCurrent()
			spoil(&cfg)
			before := countOpenFiles(t)
			if s, err := Start(t.Context(), cfg); s != nil || !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("%s: %v, want %q", durability, err, want)
			}
			goleak.VerifyNone(t, running)
			if after := countOpenFiles(t); after > before {
				t.Errorf("%s, %s: %d files stay open", durability, want, after-before)
			}
		}
		s = start(t, good)
		if n := take(t, clientOf(t, client.Options{Direct: s}), "k"); n != 2 {
			t.Errorf("%s: %d tokens are taken after the failed starts, want 2", durability, n)
		}
		s.Shutdown(t.Context())
	}
}

// TestShutdownKeepsEveryDecision stops a server under load on all ways in, with a context that has ended.
func TestShutdownKeepsEveryDecision(t *testing.T) {
	const burst, policy = 1_000_000_000, "fixed-window:1000000000:1d"
	cfg := Config{Dir: t.TempDir(), Interval: time.Hour, DebugClock: new(int64(1e18))}
	s := start(t, cfg)
	by := func(o client.Options) func() bool {
		c := clientOf(t, o)
		return func() bool {
			r, err := c.Limit(t.Context(), policy, "k")
			if err != nil && !errors.Is(err, client.ErrUnavailable) {
				t.Error(err)
			}
			return r.Allowed
		}
	}
	var allowed atomic.Int64
	var warm, load sync.WaitGroup
	for _, allow := range []func() bool{
		by(client.Options{Direct: s}), by(client.Options{Dial: s.Dial, Retry: -1}),
		func() bool { return get(s.Handler(), "/limit/"+policy+"/k").Code == 200 },
	} {
		if !allow() {
			t.Fatal("denied")
		}
		warm.Add(1)
		load.Go(func() {
			warm.Done()
			for allowed.Add(1); allow(); {
				allowed.Add(1)
			}
		})
	}
	warm.Wait()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Shutdown(ended); err != nil {
		t.Fatal(err)
	}
	load.Wait()
	r, err := clientOf(t, client.Options{Direct: start(t, cfg)}).Limit(t.Context(), policy, "k", client.Cost(0))
	// The reply on the connection may be cut off.
	if extra := burst - r.Remaining - allowed.Load(); err != nil || extra < 0 || extra > 1 {
		t.Errorf("%d were allowed and %d are stored, %v", allowed.Load(), burst-r.Remaining, err)
	}
}

func TestAStoppedServerSaysSo(t *testing.T) {
	var log logBuffer
	s, ctx := start(t, Config{Dir: t.TempDir(), Logger: log.logger()}), t.Context()
	ui := s.AdminHandler()
	s.pipes.Close() // a listener fails
	<-s.Done()
	if err := s.Shutdown(ctx); !errors.Is(err, net.ErrClosed) || err != s.Err() || !strings.Contains(log.String(), "level=ERROR") {
		t.Errorf("%v, %v\n%s", err, s.Err(), &log)
	}
	_, dial := s.Dial(ctx, "", "")
	_, call := clientOf(t, client.Options{Direct: s}).Throttle(ctx, "k", 1, "1")
	for i, err := range []error{dial, call, s.Reload(ctx), s.WaitReady(ctx), s.Backup(ctx, io.Discard)} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("%d: %v", i, err)
		}
	}
	for i, h := range []http.Handler{ui, s.AdminHandler(), s.Handler()} {
		if code := get(h, "/healthz").Code; code != 503 {
			t.Errorf("%d: status %d", i, code)
		}
	}
}

func TestReloadReportsErrorsAndKeepsLimiting(t *testing.T) {
	var log logBuffer
	cfg := Config{PoliciesFile: file(t, "p.yaml", policiesWith(5)), PasswordFile: file(t, "pw", "old"), Logger: log.logger()}
	s := start(t, cfg)
	direct := clientOf(t, client.Options{Direct: s})
	for _, x := range []struct {
		policies, password string
		limit              int64
		fails              bool
	}{{"policies: [", "new", 5, true}, {policiesWith(7), "", 7, true}, {policiesWith(9), "new", 9, false}} {
		os.WriteFile(cfg.PoliciesFile, []byte(x.policies), 0o600)
		os.WriteFile(cfg.PasswordFile, []byte(x.password), 0o600)
		if err := s.Reload(t.Context()); (err != nil) != x.fails {
			t.Errorf("%+v: %v", x, err)
		}
		for _, c := range []*client.Client{direct, clientOf(t, client.Options{Dial: s.Dial, Password: "new"})} {
			if r, err := c.Limit(t.Context(), "api", "k"); err != nil || r.Limit != x.limit {
				t.Errorf("%+v: %+v, %v", x, r, err)
			}
		}
	}
	if err := redisOf(t, s).Ping(t.Context()).Err(); !strings.HasPrefix(fmt.Sprint(err), "NOAUTH") {
		t.Errorf("without the password: %v", err)
	}
	if strings.Contains(log.String(), "SIGHUP") || strings.Contains(log.String(), "--") {
		t.Errorf("the log is for the stint command:\n%s", &log)
	}
}

func TestABackupStartsAServer(t *testing.T) {
	for durability, name := range map[Durability]string{DurabilityNone: persist.FileName, DurabilityInterval: persist.FileName, DurabilityStrict: cluster.ImportFile} {
		s := start(t, Config{Dir: t.TempDir(), Durability: durability})
		take(t, clientOf(t, client.Options{Direct: s}), "k")
		var backup strings.Builder
		if err := s.Backup(t.Context(), &backup); err != nil {
			t.Fatal(err)
		}
		s = start(t, Config{Dir: filepath.Dir(file(t, name, backup.String())), Durability: DurabilityStrict})
		if n := take(t, clientOf(t, client.Options{Direct: s}), "k"); n != 2 {
			t.Errorf("%s: %d tokens are taken, want 2", durability, n)
		}
	}
}

func TestAllWaysInShareOneLimit(t *testing.T) {
	const free = "127.0.0.1:0"
	s := start(t, Config{Addrs: []string{free}, HTTPAddr: free, AdminAddr: free, PoliciesFile: file(t, "p.yaml", policiesWith(3))})
	mux := http.NewServeMux()
	mux.Handle("/limits/", http.StripPrefix("/limits", s.Handler()))
	mux.Handle("/stint/", http.StripPrefix("/stint", s.AdminHandler()))
	clientOf(t, client.Options{Addrs: []string{s.Addrs().Redis[0].String()}}).Limit(t.Context(), "api", "k")
	for _, url := range []string{s.Addrs().HTTP.String() + "/limit/api/k", s.Addrs().Admin.String() + "/readyz"} {
		r, err := http.Get("http://" + url)
		if err != nil || r.StatusCode != 200 {
			t.Fatalf("%s: %v, %v", url, r, err)
		}
		r.Body.Close()
	}
	if third, fourth := get(mux, "/limits/limit/api/k").Code, get(mux, "/limits/limit/api/k").Code; third != 200 || fourth != 429 {
		t.Errorf("status %d, then %d", third, fourth)
	}
	if metrics := get(mux, "/stint/metrics").Body.String(); !strings.Contains(metrics, `policy="api"`) {
		t.Errorf("the metrics lack the policy:\n%s", metrics)
	}
}

func TestDialTakesALargePipeline(t *testing.T) {
	p := redisOf(t, start(t, Config{})).Pipeline()
	var last *redis.IntCmd
	for range 50_000 {
		last = p.Incr(t.Context(), "n")
	}
	if _, err := p.Exec(t.Context()); err != nil || last.Val() != 50_000 {
		t.Errorf("%v, %v", last, err)
	}
}

func TestDialHasMaxClientsButNoIdleTimeout(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		s := start(t, Config{IdleTimeout: time.Second, MaxClients: 1})
		c := clientOf(t, client.Options{Dial: s.Dial})
		take(t, c, "k")
		time.Sleep(time.Minute) // virtual
		take(t, c, "k")
		if err := redisOf(t, s).Ping(t.Context()).Err(); err == nil {
			t.Error("a second connection is served")
		}
	})
}

func TestServersInOneProcessShareNothing(t *testing.T) {
	var r [2]*redis.Client
	for i := range r {
		r[i] = redisOf(t, start(t, Config{Dir: t.TempDir(), Durability: DurabilityStrict}))
	}
	sub := r[0].Subscribe(t.Context(), "news")
	defer sub.Close()
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	sha := do(t, r[0], "SCRIPT", "LOAD", "return 1")
	for i, want := range []string{"1 [1]", "0 [0]"} {
		if got := do(t, r[i], "PUBLISH", "news", "x") + " " + do(t, r[i], "SCRIPT", "EXISTS", sha); got != want {
			t.Errorf("server %d: %s, want %s", i, got, want)
		}
	}
}
