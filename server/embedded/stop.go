package embedded

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Time limits of the steps that follow Config.ShutdownDelay. Together they stay below the 10 s after which service managers kill.
const (
	stopLead    = 1 * time.Second         // the leadership is handed over
	stopClients = 3 * time.Second         // requests in flight are answered
	stopGrace   = 100 * time.Millisecond  // the same, once the caller's context has ended
	stopFlush   = 4500 * time.Millisecond // the final flush; it is retried if it fails
	stopAdmin   = 500 * time.Millisecond  // profiles that are being made, and responses to operators
	stopLimit   = 9500 * time.Millisecond // all of it
	stopLog     = 9900 * time.Millisecond // and the flush of the log after that
)

// Shutdown hands over the leadership, answers the requests in flight, flushes the state and releases the data
// directory, within 10 seconds. It returns Err, and may be called again.
//
// Config.ShutdownDelay comes before all that: health checks fail and a leader hands over, but everything is still served.
//
// The ctx of the first call only shortens the delay and the wait for requests in flight. The state is flushed even if
// ctx has ended, as the context of a signal has when a deferred Shutdown runs.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop(ctx, nil)
	return s.err
}

// reportFatalError makes the server stop, and Err report the first failure. It does not wait.
func (s *Server) reportFatalError(err error) {
	first := s.failure.CompareAndSwap(nil, &err)
	s.log.Error("this node must not go on", "error", err)
	if first {
		close(s.failed)
	}
}

// stopOnFatalError stops the server after a failure.
func (s *Server) stopOnFatalError() {
	select {
	case <-s.failed:
		s.stop(context.Background(), nil)
	case <-s.stopping:
	}
}

// stop runs tearDown once, after the delay, and waits for it, but no longer than stopLimit, because the disk may hang.
// startErr is why Start has failed, or nil.
func (s *Server) stop(ctx context.Context, startErr error) {
	if !s.stopBegun.CompareAndSwap(false, true) {
		<-s.done
		return
	}
	defer close(s.done)
	delayed := s.cfg.ShutdownDelay > 0 && startErr == nil && s.failure.Load() == nil && ctx.Err() == nil
	inFlight := ctx
	if s.cfg.ShutdownDelay > 0 && s.cfg.Standalone != nil {
		inFlight = context.Background() // a second signal skips the delay, but cuts off no request
	}
	result := make(chan error, 1)
	go func() {
		if delayed {
			s.failReadinessAndStepDown()
			s.log.Info("health checks fail from now on; requests are served until the shutdown delay ends", "delay", s.cfg.ShutdownDelay)
		}
		<-s.stopping
		result <- s.tearDown(inFlight)
	}()
	if delayed {
		select {
		case <-time.After(s.cfg.ShutdownDelay):
		case <-ctx.Done():
		case <-s.failed:
		}
	}
	close(s.stopping)
	begun := time.Now()
	var err error
	select {
	case err = <-result:
	case <-time.After(stopLimit):
		err = errors.New("the shutdown is blocked by the disk, and goes on in the background: decisions since the last flush may be lost")
	}
	if failure := s.failure.Load(); failure != nil {
		err = errors.Join(*failure, err)
	}
	s.err = s.cfg.rewordError(errors.Join(startErr, err))
	s.flushLog(min(flushAtExit, stopLog-time.Since(begun)))
}

// tearDown ends whatever has been started, each step for the next one's sake:
//
//  1. A leader hands over: the others need no election, and later requests are forwarded.
//  2. Listeners close and requests in flight are answered: afterwards nothing changes the keyspace.
//  3. The final flush: every reply is on disk. A Raft log is already.
//  4. The directory is unlocked: the next server finds all of it.
func (s *Server) tearDown(ctx context.Context) error {
	s.failReadinessAndStepDown() // also after a delay, during which this node may have been elected
	s.drainRequests(ctx)
	err := s.closeState()

	last, cancel := context.WithTimeout(context.Background(), stopAdmin)
	defer cancel()
	_, _ = s.admin.Shutdown(last), s.profiles.Shutdown(last)
	s.running.Wait()
	return err
}

// failReadinessAndStepDown makes /readyz fail and hands over the leadership. The node still serves.
func (s *Server) failReadinessAndStepDown() {
	s.admin.Stopping()
	s.stopAdminHandler()
	if s.group != nil {
		lead, cancel := context.WithTimeout(context.Background(), stopLead)
		defer cancel()
		s.group.HandOver(lead)
	}
}

func (s *Server) drainRequests(caller context.Context) {
	if s.redis == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopClients)
	defer cancel()
	defer context.AfterFunc(caller, func() { time.AfterFunc(stopGrace, cancel) })()
	var all sync.WaitGroup
	for what, shutdown := range map[string]func(context.Context) error{
		"connections": s.redis.Shutdown, "HTTP connections": s.shutdownDecisionPorts, "in-process calls": s.calls.Close,
	} {
		all.Go(func() {
			if err := shutdown(ctx); err != nil {
				s.log.Warn("some "+what+" were cut off", "error", err)
			}
		})
	}
	all.Wait()
	s.calls.Seal()
	s.redis.FlushUnrecorded()
}

// closeState writes what is not yet on disk and unlocks the directory. A sidecar returns its loans.
func (s *Server) closeState() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), stopFlush)
	defer cancel()
	switch {
	case s.upstream != nil:
		s.upstream.Close()
	case s.group != nil:
		err = s.group.Close(ctx)
	case s.flusher != nil:
		err = s.flusher.Close(ctx)
	case s.file != nil:
		err = s.file.Close()
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Release())
	}
	return err
}
