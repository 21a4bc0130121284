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
	if err := enoughFiles(openFiles(), 0, len(c.Addrs)); err != nil {
		return cli.ExitFailure, err
	}
	log, level, flushLog := openLog(p, c)
	defer flushLog()
	for _, name := range misspelled {
		log.Warn("an environment variable looks like an option but is none; it is ignored", "name", name)
	}
	socket, _ := p.Lookup("NOTIFY_SOCKET")
	host := &runner{Process: p, log: log, level: level, manager: systemd.New(socket, log), hup: hangups()}
	host.asked, host.hurried = signals(p, log, c.ShutdownDelay)
	if !c.alone() {
		return host.serve(c, nil)
	}

	log.Info("the members file lists only this node, so it runs as a single server until others are listed")
	ctx, cancel := context.WithCancel(context.Background())
	grown := make(chan struct{})
	var waiting sync.WaitGroup
	node := c.Config
	node.Standalone = new(embedded.Standalone) // for errors that name flags
	lookout := openLookout(node.Raft, log)
	host.secondLimiter = func() string { return describeSecondLimiter(lookout) }
	waiting.Go(func() {
		if awaitOthers(ctx, node, lookout, log) {
			close(grown)
		}
	})
	code, err = host.serve(c.single(), grown)
	cancel()
	waiting.Wait()
	if err != nil || host.asked.Err() != nil {
		return code, err
	}
	return host.serve(c, nil)
}

// runner is what outlasts a server that restarts as a node of a cluster.
type runner struct {
	*cli.Process
	log            *slog.Logger
	level          *slog.LevelVar
	manager        *systemd.Manager
	hup            <-chan os.Signal
	asked, hurried context.Context // see signals
	heapRoom       sync.Once
	secondLimiter  func() string // of the single server
}

// serve runs one server until it is told to stop, fails, or restart is closed.
func (p *runner) serve(c *serveOptions, restart <-chan struct{}) (code int, err error) {
	log, manager := p.log, p.manager
	c.Logger, c.Standalone = log, &embedded.Standalone{
		Version: buildVersion(), EventLoops: c.eventLoops(), LogFormat: c.LogFormat, LogLevel: p.level,
		CheckClients:  func(n int) error { return enoughFiles(openFiles(), n, sockets(&c.Config)+loopFiles(c.eventLoops())) },
		SecondLimiter: p.secondLimiter,
	}
	loops := c.blockingLoops()
	defer roomForLoops(loops)()
	if loops > 1 && restart == nil { // a cluster's node wants the raised slack, and threads would keep the lowered one
		lowerTimerSlack(loops)
	}
	memory := newMemoryBudget(p.Process, memcap.Find(), c.defaultMemory, log)
	if memory != nil {
		c.Standalone.Loaded = memory.loaded
	}

	if !c.has(embedded.DurabilityNone) && !c.sidecar() {
		manager.Tell("STATUS=loading the state; nobody is served yet")
	}
	// A signal lets the start finish, so that there is one way to stop.
	srv, err := embedded.Start(context.Background(), c.Config)
	if err != nil {
		return startFailure(err), err
	}
	if c.Standalone.CheckClients(c.MaxClients) != nil {
		log.Warn("the system lets this process open fewer files than --max-clients needs: raise the limit (ulimit -n)", "limit", openFiles(), "max-clients", c.MaxClients)
	}
	if gogc, _ := p.Lookup("GOGC"); gogc == "" && (c.HTTPAddr != "" || c.GRPCAddr != "") {
		p.heapRoom.Do(func() { keepHeapRoom(100) })
	}
	if memory != nil {
		var watching sync.WaitGroup
		defer watching.Wait()
		watching.Go(func() { memory.watch(srv.WaitReady, srv.Done()) })
	}
	manager.Tell("READY=1", "STATUS=serving")
	reloaded := reloadOn(p.hup, srv.Done(), func() {
		manager.Reload(func() { _ = srv.Reload(context.Background()) }) // it logs its errors
	})

	hurried, status := p.hurried, []string{"STOPPING=1", "STATUS=stopping: requests that have arrived get their replies, then the last flush is written"}
	select {
	case <-p.asked.Done():
	case <-srv.Done():
	case <-restart:
		log.Info("the other nodes of the members file run, so this server restarts as a node, with its state")
		var hurry context.CancelFunc
		hurried, hurry = context.WithCancel(hurried)
		hurry() // no shutdown delay: a load balancer has no other node yet
		status = []string{"STATUS=restarting as a node of a cluster"}
	}
	begun := time.Now()
	manager.Tell(status...)
	err = srv.Shutdown(hurried)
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

// startFailure is the exit code of a failed start. ExitUsage says that it would fail again until somebody changes an
// option or a file. After ExitFailure the directory or the address may become free, or the disk have room.
func startFailure(err error) int {
	for _, lasting := range []error{fs.ErrPermission, fs.ErrNotExist, syscall.ENOTDIR, syscall.EROFS} {
		if errors.Is(err, lasting) {
			return cli.ExitUsage
		}
	}
	var system net.Error // every error of a system call is one too
	if errors.Is(err, persist.ErrLocked) || errors.As(err, &system) {
		return cli.ExitFailure
	}
	return cli.ExitUsage
}

// roomForLoops has Go's scheduler run one goroutine more at a time for each event
// loop, unless GOMAXPROCS says how many it is to be. A loop mostly waits in the
// kernel, and gives its place away meanwhile; when clients have sent something it
// must not wait for a place that a flush or the collector has taken: which of
// them gets a processor is better decided by the kernel.
func roomForLoops(loops int) (undo func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	before := runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + loops)
	return func() { runtime.GOMAXPROCS(before) }
}
