package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/systemd"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/admin"
	"github.com/stint-dev/stint/server/gateway"
	"github.com/stint-dev/stint/server/rules"
)

// Time limits of an ordered stop. Together they stay below stopLimit, after
// which the process ends whatever it is doing.
const (
	stopLead    = 1 * time.Second         // the leadership is handed over
	stopClients = 3 * time.Second         // batches at hand are decided and answered
	stopFlush   = 4500 * time.Millisecond // the last flush; it is tried again if it fails
	stopAdmin   = 500 * time.Millisecond  // profiles that are being made, and answers to operators
	stopReload  = 500 * time.Millisecond  // files that a SIGHUP has read again
	stopLimit   = 9500 * time.Millisecond // service managers kill after 10 s
)

// service is a running server with all that belongs to it.
type service struct {
	*Config
	secrets
	log   *slog.Logger
	level *slog.LevelVar
	told  *systemd.Manager // of each step

	ks       *engine.Keyspace
	policies *rules.Source
	file     *persist.State   // with durability interval
	flusher  *persist.Flusher // of file, once the server is about to serve
	node     *node            // with durability strict
	http     *gateway.Handler // nil: HTTP is not served
	gateway  *gateway.Server  // that serves it

	rules      *rules.Live[[]rules.Request] // nil: there are none
	envoyRules *rules.Live[*rules.Envoy]    // nil: there are none
	fatal      chan error                   // takes one: the node must not go on
	started    bool                         // clients are served
}

// run runs the server until it is told to stop.
func (c *Config) run(p *process) (code int, err error) {
	if err := enoughFiles(openFiles(), 0, len(c.Addr)); err != nil {
		return exitFailure, err
	}
	with, err := c.secrets()
	if err != nil {
		return exitUsage, err
	}
	log, level := newLogger(p.stderr, c)
	for _, name := range misspelled(p.environ) {
		log.Warn("an environment variable looks like an option but is none; it is ignored", "name", name)
	}
	socket, _ := p.lookup("NOTIFY_SOCKET")
	s := &service{Config: c, secrets: with, log: log, level: level, told: systemd.New(socket, log), fatal: make(chan error, 1)}
	r := hangups(s)
	took, err := s.operate(p.signals(log), r)
	r.stop(stopReload)
	switch {
	case err != nil && !s.started && lasting(err):
		return exitUsage, err
	case err != nil:
		return exitFailure, err
	}
	log.Info("stopped", "took", took.Round(time.Millisecond))
	return exitOK, nil
}

// lasting reports whether a start that failed with err would fail again until somebody changes an option or a file.
// Otherwise the next start may succeed: the folder or the address becomes free, or the disk has room.
func lasting(err error) bool {
	var system net.Error // every error of a system call is one too
	return !errors.Is(err, persist.ErrLocked) && !errors.As(err, &system) || denied(err)
}

// operate starts the server, waits and stops it. took is how long the stop
// took.
//
// It starts from the inside out: the lock on the folder, the state, the
// listeners. Nobody can connect before all that was kept is there again.
func (s *service) operate(asked context.Context, r *reloader) (took time.Duration, err error) {
	s.warn()
	// From the first to the last: what takes long at a start or a stop is as
	// much worth a profile as what does so in between.
	if s.PprofAddr != "" {
		profiles, err := admin.ServeProfiles(asked, s.PprofAddr, s.log)
		if err != nil {
			return 0, listenError(err, "pprof-addr")
		}
		defer stopHTTP(profiles)
	}
	if s.policies, err = rules.Open(s.Policies, !s.clustered(), s.log); err != nil {
		return 0, &optionError{"policies", err.Error()}
	}
	if s.Rules != "" {
		if s.rules, err = rules.OpenRequests(s.Rules, s.log); err != nil {
			return 0, &optionError{"rules", err.Error()}
		}
	}
	if s.EnvoyRules != "" {
		if s.envoyRules, err = rules.OpenEnvoy(s.EnvoyRules, s.log); err != nil {
			return 0, &optionError{"envoy-rules", err.Error()}
		}
	}
	if err := s.load(); err != nil {
		return 0, errors.Join(folderError(err), s.end())
	}
	srv, err := s.listen(asked)
	if err != nil {
		if asked.Err() != nil {
			err = nil // the listeners were not opened because of the signal
		}
		return 0, errors.Join(listenError(err, "addr"), s.end())
	}
	s.announce(srv)
	if err := s.serveHTTP(asked, srv); err != nil {
		_, stopped := s.shutdown(srv, nil)
		return 0, errors.Join(err, stopped)
	}
	var operators *admin.Server
	if s.AdminAddr != "" {
		if operators, err = admin.Serve(asked, s.AdminAddr, srv.Info(), s.log); err != nil {
			_, stopped := s.shutdown(srv, nil)
			return 0, errors.Join(listenError(err, "admin-addr"), stopped)
		}
		defer stopHTTP(operators)
	}

	ended := make(chan error, 1)
	go func() { ended <- srv.Serve() }()
	s.told.Tell("READY=1", "STATUS=serving")
	r.run(srv)
	s.started = true
	var failure error
	select {
	case <-asked.Done():
	case failure = <-ended:
	case failure = <-s.fatal:
	}
	s.told.Tell("STOPPING=1", "STATUS=stopping: what has arrived is answered, then the last flush is written")
	operators.Stopping()
	return s.shutdown(srv, failure)
}

// stopHTTP ends a server for operators, and cuts off what it still does after stopAdmin.
func stopHTTP(s *admin.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), stopAdmin)
	defer cancel()
	_ = s.Shutdown(ctx)
}

// catalog returns the rules as commands see them, or nil if there are none.
func (s *service) catalog() *rules.Catalog {
	if s.rules == nil && s.envoyRules == nil {
		return nil
	}
	return &rules.Catalog{Requests: s.rules, Envoy: s.envoyRules}
}

// load locks the folder and makes the keyspace of what is in it.
func (s *service) load() (err error) {
	if s.ks, err = engine.New(engine.Options{MaxMemory: int64(s.MaxMemory), Track: s.Durability == "interval"}); err != nil {
		return err
	}
	dir := s.stateDir()
	switch holds, err := folderContents(dir); {
	case s.Durability == "none":
		if err == nil && !holds.empty() {
			s.log.Warn("the folder holds a state, which a server with --durability none neither uses nor changes: it begins empty and keeps nothing", "dir", dir)
		}
	case s.Durability == "strict":
		s.told.Tell("STATUS=loading the state; nobody is served yet")
		return s.openNode()
	case err != nil:
		return err
	default:
		s.told.Tell("STATUS=loading the state; nobody is served yet")
		if err := holds.usable(dir, s.Durability); err != nil {
			return err
		}
		if err := s.openFile(dir); err != nil {
			return err
		}
	}
	tx := s.ks.Begin(0) // a node does this when it begins to lead
	defer tx.End()
	if err := s.policies.Begin(tx); err != nil {
		return &optionError{"policies", fmt.Sprintf("%s: %v", s.Policies, err)}
	}
	return nil
}

func (s *service) openFile(dir string) (err error) {
	s.file, err = persist.Open(dir, persist.Options{Interval: time.Duration(s.Interval), Logger: s.log, Version: buildVersion()})
	if err != nil {
		return err
	}
	i, err := s.file.Load(s.ks)
	switch {
	case err != nil:
		return err
	case i.Created:
		s.log.Info("a new state file was made", "dir", dir)
	default:
		s.log.Info("the state is loaded", "dir", dir, "keys", s.keys(), "bytes", i.Bytes, "took", i.Took.Round(time.Millisecond), "last_flush", i.Saved.UTC().Format(time.RFC3339))
	}
	return nil
}

// roomForLoops has Go's scheduler run one goroutine more at a time for each event
// loop, unless GOMAXPROCS says how many it is to be. A loop mostly waits in the
// kernel, and gives its place away meanwhile; when clients have sent something it
// must not wait for a place that a flush or the collector has taken: which of
// them gets a processor is better decided by the kernel, which knows priorities.
func roomForLoops(loops int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + loops)
	}
}

// listen starts flushing and opens the listeners.
func (s *service) listen(ctx context.Context) (*server.Server, error) {
	loops := s.eventLoops()
	if s.node != nil {
		loops = 0 // answers come later
	}
	roomForLoops(loops)
	conf := server.Config{
		Keyspace:      s.ks,
		Addrs:         s.Addr,
		Rules:         s.catalog(),
		MaxClients:    int(s.MaxClients),
		EventLoops:    loops,
		IdleTimeout:   time.Duration(s.IdleTimeout),
		MaxOutput:     int(s.MaxOutput),
		MaxArgument:   int(s.MaxArgument),
		Password:      s.password,
		TLS:           s.certs,
		ProtectedMode: s.ProtectedMode == "yes",
		Debug:         s.EnableDebugCommand,
		DebugClock:    (*int64)(s.DebugClock),
		Version:       buildVersion(),
		Dir:           s.stateDir(),
		File:          persist.FileName,
		Durability:    s.Durability,
		Interval:      time.Duration(s.Interval),
		LogFormat:     s.LogFormat,
		Log:           s.log,
		LogLevel:      s.level,

		SlowLog:          int(s.SlowlogMaxLen),
		SlowerThan:       time.Duration(s.SlowlogSlowerThan),
		LatencyThreshold: time.Duration(s.LatencyThreshold),
		CheckClients:     func(n int) error { return enoughFiles(openFiles(), n, s.sockets()) },
	}
	conf.Fail, _ = policy.ParseFailMode([]byte(s.Fail))
	if s.Config.Policies != "" {
		conf.Policies = s.policies
	}
	backups := os.TempDir()
	if s.file != nil {
		var err error
		if s.flusher, err = s.file.Start(); err != nil {
			return nil, err
		}
		conf.Persist, backups = s.flusher, s.stateDir()
	}
	conf.Backup = func() (io.ReadCloser, error) { return persist.BackupRunning(s.ks, backups, buildVersion()) }
	if s.node != nil {
		conf.Messages, conf.Scripts = messages, shared.Scripts
		conf.Cluster, conf.File, conf.Backup = s.node.group, persist.LogFileName, s.node.group.Backup
	}
	srv, err := server.New(conf)
	if err != nil {
		return nil, err
	}
	return srv, srv.Listen(ctx)
}

// shutdown stops everything in this order, each step for the next one's sake:
//
//  0. A node that leads hands that over: the others need no election, and what
//     comes until the end is forwarded.
//  1. The listeners close, those of HTTP too: nobody new comes while the rest is ended.
//  2. Each connection's batch at hand is decided and answered, then the
//     connection is closed: afterwards nothing changes the keyspace any more.
//  3. The last flush: every answer that was given is on disk. A node's log is
//     already.
//  4. The folder is unlocked: the next server may have it, and finds all of it.
//
// failure is why the server stopped by itself, nil if it was told to.
func (s *service) shutdown(srv *server.Server, failure error) (took time.Duration, err error) {
	begun := time.Now()
	if s.node != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopLead)
		s.node.group.HandOver(ctx)
		cancel()
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopClients)
	defer cancel()
	var http sync.WaitGroup
	http.Go(func() {
		if err := s.gateway.Shutdown(ctx); err != nil {
			s.log.Warn("some HTTP connections were cut off", "error", err)
		}
	})
	if err := srv.Shutdown(ctx); err != nil {
		s.log.Warn("some connections were cut off", "error", err)
	}
	http.Wait()
	err = errors.Join(failure, s.end())
	return time.Since(begun), err
}

// end writes what is not yet on disk and gives the folder back.
func (s *service) end() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopFlush)
	defer cancel()
	switch {
	case s.node != nil:
		return s.node.close(ctx)
	case s.flusher != nil:
		return s.flusher.Close(ctx)
	case s.file != nil:
		return s.file.Close()
	}
	return nil
}
