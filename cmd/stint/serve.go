package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/memcap"
	"github.com/stint-dev/stint/cmd/stint/internal/systemd"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

// run runs the server until it is told to stop. misspelled are environment variables that look like options.
func (c *serveOptions) run(p *cli.Process, misspelled []string) (code int, err error) {
	if err := checkOpenFileLimit(openFileLimit(), 0, len(c.Addrs)); err != nil {
		return cli.ExitFailure, err
	}
	log, level, flushLog := openLog(p, c)
	defer flushLog()
	for _, name := range misspelled {
		log.Warn("an environment variable looks like an option but is none; it is ignored", "name", name)
	}
	socket, _ := p.Lookup("NOTIFY_SOCKET")
	host := &serverProcess{Process: p, log: log, level: level, manager: systemd.New(socket, log), hup: notifySIGHUP()}
	host.stopRequested, host.skipDelay = watchStopSignals(p, log, c.ShutdownDelay)
	if !c.runsAsSingleServer() {
		return host.serve(c, nil)
	}

	log.Info("the members file lists only this node, so it runs as a single server until others are listed")
	ctx, cancel := context.WithCancel(context.Background())
	grown := make(chan struct{})
	var waiting sync.WaitGroup
	node := c.Config
	node.Standalone = new(embedded.Standalone) // for errors that name flags
	detector := openSplitBrainDetector(node.Raft, log)
	host.secondLimiter = func() string { return describeSplitBrain(detector) }
	waiting.Go(func() {
		if waitForOtherMembers(ctx, node, detector, log) {
			close(grown)
		}
	})
	code, err = host.serve(c.singleServerOptions(), grown)
	cancel()
	waiting.Wait()
	if err != nil || host.stopRequested.Err() != nil {
		return code, err
	}
	return host.serve(c, nil)
}

// serverProcess is what outlasts a server that restarts as a node of a cluster.
type serverProcess struct {
	*cli.Process
	log                      *slog.Logger
	level                    *slog.LevelVar
	manager                  *systemd.Manager
	hup                      <-chan os.Signal
	stopRequested, skipDelay context.Context // see signals
	gcTuning                 sync.Once
	secondLimiter            func() string // of the single server
}

// serve runs one server until it is told to stop, fails, or restart is closed.
func (p *serverProcess) serve(c *serveOptions, restart <-chan struct{}) (code int, err error) {
	log, manager := p.log, p.manager
	c.Logger, c.Standalone = log, &embedded.Standalone{
		Version: buildVersion(), EventLoops: c.eventLoopCount(), LogFormat: c.LogFormat, LogLevel: p.level,
		CheckClients: func(n int) error {
			return checkOpenFileLimit(openFileLimit(), n, nonClientSocketCount(&c.Config)+extraFDsForEventLoops(c.eventLoopCount()))
		},
		SecondLimiter: p.secondLimiter,
	}
	loops := c.blockingLoopCount()
	defer raiseGOMAXPROCS(loops)()
	if loops > 1 && restart == nil { // a cluster's node wants the raised slack, and threads would keep the lowered one
		lowerTimerSlack(loops)
	}
	memory := newMemoryBudget(p.Process, memcap.Find(), c.defaultMemory, log)
	if memory != nil {
		c.Standalone.Loaded = memory.onStateLoaded
	}

	if !c.hasDurability(embedded.DurabilityNone) && !c.isSidecar() {
		manager.Tell("STATUS=loading the state; nobody is served yet")
	}
	// A signal lets the start finish, so that there is one way to stop.
	srv, err := embedded.Start(context.Background(), c.Config)
	if err != nil {
		return exitCodeForStartError(err), err
	}
	if c.Standalone.CheckClients(c.MaxClients) != nil {
		log.Warn("the system lets this process open fewer files than --max-clients needs: raise the limit (ulimit -n)", "limit", openFileLimit(), "max-clients", c.MaxClients)
	}
	if gogc, _ := p.Lookup("GOGC"); gogc == "" && (c.HTTPAddr != "" || c.GRPCAddr != "") {
		p.gcTuning.Do(func() { maintainHeapHeadroom(100) })
	}
	if memory != nil {
		var watching sync.WaitGroup
		defer watching.Wait()
		watching.Go(func() { memory.watch(srv.WaitReady, srv.Done()) })
	}
	manager.Tell("READY=1", "STATUS=serving")
	reloaded := reloadOnSignal(p.hup, srv.Done(), func() {
		manager.Reload(func() { _ = srv.Reload(context.Background()) }) // it logs its errors
	})

	skipDelay, status := p.skipDelay, []string{"STOPPING=1", "STATUS=stopping: requests that have arrived get their replies, then the last flush is written"}
	select {
	case <-p.stopRequested.Done():
	case <-srv.Done():
	case <-restart:
		log.Info("the other nodes of the members file run, so this server restarts as a node, with its state")
		var skip context.CancelFunc
		skipDelay, skip = context.WithCancel(skipDelay)
		skip() // no shutdown delay: a load balancer has no other node yet
		status = []string{"STATUS=restarting as a node of a cluster"}
	}
	begun := time.Now()
	manager.Tell(status...)
	err = srv.Shutdown(skipDelay)
	took := time.Since(begun)
	if !reloaded() {
		log.Warn("a file that SIGHUP asked to read again gives neither data nor an error; the server ends without it",
			"tls_cert", c.TLSCert, "tls_key", c.TLSKey, "tls_ca", c.TLSCA, "requirepass_file", c.PasswordFile, "policies", c.PoliciesFile,
			"http_token_file", c.HTTPTokenFile, "http_previous_token_file", c.HTTPPreviousTokenFile, "rules", c.RulesFile, "envoy_rules", c.EnvoyRulesPath)
	}
	if err != nil {
		return cli.ExitFailure, err
	}
	log.Info("stopped", "took", took.Round(time.Millisecond))
	return cli.ExitOK, nil
}

// exitCodeForStartError is the exit code of a failed start. ExitUsage says that it would fail again until somebody changes an
// option or a file. After ExitFailure the directory or the address may become free, or the disk have room.
func exitCodeForStartError(err error) int {
	for _, permanent := range []error{fs.ErrPermission, fs.ErrNotExist, syscall.ENOTDIR, syscall.EROFS} {
		if errors.Is(err, permanent) {
			return cli.ExitUsage
		}
	}
	var system net.Error // every error of a system call is one too
	if errors.Is(err, persist.ErrLocked) || errors.As(err, &system) {
		return cli.ExitFailure
	}
	return cli.ExitUsage
}

// raiseGOMAXPROCS has Go's scheduler run one goroutine more at a time for each event
// loop, unless GOMAXPROCS says how many it is to be. A loop mostly waits in the
// kernel, and gives its place away meanwhile; when clients have sent something it
// must not wait for a place that a flush or the collector has taken: which of
// them gets a processor is better decided by the kernel.
func raiseGOMAXPROCS(loops int) (undo func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	before := runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + loops)
	return func() { runtime.GOMAXPROCS(before) }
}
