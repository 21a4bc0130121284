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

// run runs the server until it is told to stop. misspelled lists the STINT_ environment variables that match no
// option.
func (c *serveOptions) run(p *cli.Process, misspelled []string) (code int, err error) {
	if err := checkOpenFileLimit(openFileLimit(), 0, len(c.Addrs)); err != nil {
		return cli.ExitFailure, err
	}
	log, level, flushLog := openLog(p, c)
	defer flushLog()
	for _, name := range misspelled {
		log.Warn("ignoring a STINT_ environment variable that matches no option", "name", name)
	}
	socket, _ := p.Lookup("NOTIFY_SOCKET")
	host := &serverProcess{Process: p, log: log, level: level, manager: systemd.New(socket, log), hup: notifySIGHUP()}
	host.stopRequested, host.skipDelay = watchStopSignals(c.lifetime(p.Stdin), p, log, c.ShutdownDelay)
	if !c.runsAsSingleServer() {
		return host.serve(c, nil)
	}

	log.Info("the members file lists only this node, so it runs as a single server until others are listed")
	ctx, cancel := context.WithCancel(context.Background())
	grown := make(chan struct{})
	var waiting sync.WaitGroup
	node := c.Config
	node.Standalone = new(embedded.Standalone) // makes validation errors name command-line flags
	detector := openSplitBrainDetector(node.Raft, log)
	host.describeSplitBrain = func() string { return describeSplitBrain(detector) }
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

// serverProcess holds the process-wide state that survives when a single server restarts as a Raft node.
type serverProcess struct {
	*cli.Process
	log                      *slog.Logger
	level                    *slog.LevelVar
	manager                  *systemd.Manager
	hup                      <-chan os.Signal
	stopRequested, skipDelay context.Context // see watchStopSignals
	gcTuning                 sync.Once
	describeSplitBrain       func() string // describes a split brain that the single server has detected
}

// serve runs one server until it is told to stop, fails, or restart is closed.
func (p *serverProcess) serve(c *serveOptions, restart <-chan struct{}) (code int, err error) {
	log, manager := p.log, p.manager
	c.Logger, c.Standalone = log, &embedded.Standalone{
		Version: buildVersion(), EventLoops: c.eventLoopCount(), LogFormat: c.LogFormat, LogLevel: p.level,
		CheckClients: func(n int) error {
			return checkOpenFileLimit(openFileLimit(), n, c.NonClientSockets()+extraFDsForEventLoops(c.eventLoopCount()))
		},
		SecondLimiter: p.describeSplitBrain,
	}
	loops := c.blockingLoopCount()
	defer raiseGOMAXPROCS(loops)()
	if loops > 1 && restart == nil { // a server that may restart as a Raft node must keep the raised timer slack on all threads
		lowerTimerSlack(loops)
	}
	memory := newMemoryBudget(p.Process, memcap.Find(), c.defaultMemory, log)
	if memory != nil {
		c.Standalone.Loaded = memory.onStateLoaded
	}

	if !c.hasDurability(embedded.DurabilityNone) && !c.isSidecar() {
		manager.Tell("STATUS=loading the state; not serving clients yet")
	}
	// A signal does not cancel the start, so that there is only one shutdown path.
	srv, err := embedded.Start(context.Background(), c.Config)
	if err != nil {
		return exitCodeForStartError(err), err
	}
	if c.Standalone.CheckClients(c.MaxClients) != nil {
		log.Warn("the open file limit is too low for --max-clients: raise the limit (ulimit -n)", "limit", openFileLimit(), "max-clients", c.MaxClients)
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
		manager.Reload(func() { _ = srv.Reload(context.Background()) }) // Reload logs its own errors
	})

	skipDelay, status := p.skipDelay, []string{"STOPPING=1", "STATUS=stopping: sending pending replies, then flushing the state"}
	select {
	case <-p.stopRequested.Done():
	case <-srv.Done():
	case <-restart:
		log.Info("the other nodes in the members file are running, so this server restarts as a cluster node and keeps its state")
		var skip context.CancelFunc
		skipDelay, skip = context.WithCancel(skipDelay)
		skip() // skip the shutdown delay, because a load balancer has no other node to switch to yet
		status = []string{"STATUS=restarting as a node of a cluster"}
	}
	begun := time.Now()
	manager.Tell(status...)
	err = srv.Shutdown(skipDelay)
	took := time.Since(begun)
	if !reloaded() {
		log.Warn("a SIGHUP reload is still blocked reading a file; exiting without waiting for it",
			"tls_cert", c.TLSCert, "tls_key", c.TLSKey, "tls_ca", c.TLSCA, "requirepass_file", c.PasswordFile, "policies", c.PoliciesFile,
			"http_token_file", c.HTTPTokenFile, "http_previous_token_file", c.HTTPPreviousTokenFile, "rules", c.RulesFile, "envoy_rules", c.EnvoyRulesPath)
	}
	if err != nil {
		return cli.ExitFailure, err
	}
	log.Info("stopped", "took", took.Round(time.Millisecond))
	return cli.ExitOK, nil
}

// exitCodeForStartError returns ExitUsage if the start would keep failing until an option or a file is changed. It
// returns ExitFailure if a retry may succeed, because the directory, the address or disk space may become free.
func exitCodeForStartError(err error) int {
	for _, permanent := range []error{fs.ErrPermission, fs.ErrNotExist, syscall.ENOTDIR, syscall.EROFS} {
		if errors.Is(err, permanent) {
			return cli.ExitUsage
		}
	}
	var system net.Error // syscall.Errno implements net.Error too
	if errors.Is(err, persist.ErrLocked) || errors.As(err, &system) {
		return cli.ExitFailure
	}
	return cli.ExitUsage
}

// raiseGOMAXPROCS adds one to GOMAXPROCS for each event loop, unless the GOMAXPROCS variable is set. A loop mostly
// blocks in the kernel, and gives up its scheduler slot (P) meanwhile. When input arrives, the loop must not wait
// for a slot that a flush or the garbage collector holds. The kernel is better at deciding which thread gets a CPU.
func raiseGOMAXPROCS(loops int) (undo func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	before := runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + loops)
	return func() { runtime.GOMAXPROCS(before) }
}
