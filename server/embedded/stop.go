package embedded

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Time limits of the steps of a stop. Together they stay below the 10 s after which service managers kill.
const (
	stopLead    = 1 * time.Second         // the leadership is handed over
	stopClients = 3 * time.Second         // requests in flight are answered
	stopGrace   = 100 * time.Millisecond  // the same, once the caller's context has ended
	stopFlush   = 4500 * time.Millisecond // the final flush; it is retried if it fails
	stopAdmin   = 500 * time.Millisecond  // profiles that are being made, and responses to operators
)

// Shutdown hands over the leadership, answers the requests in flight, flushes the state and releases the data
// directory, within 10 seconds. It returns Err, and may be called again.
//
// ctx only shortens the wait for requests in flight. The state is flushed even if ctx has ended, as the context of a
// signal has when a deferred Shutdown runs.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop(ctx, nil)
	return s.err
}

// fail makes the server stop, unless err is nil. It does not wait.
func (s *Server) fail(err error) {
	if err == nil || closed(s.stopping) {
		return
	}
	s.log.Error("this node must not go on", "error", err)
	select {
	case s.fatal <- err:
	default:
	}
}

// supervise stops the server after a failure.
func (s *Server) supervise() {
	select {
	case err := <-s.fatal:
		s.stop(context.Background(), err)
	case <-s.stopping:
	}
}

// stop ends whatever has been started, each step for the next one's sake:
//
//  1. A leader hands over: the others need no election, and later requests are forwarded.
//  2. Listeners close and requests in flight are answered: afterwards nothing changes the keyspace.
//  3. The final flush: every reply is on disk. A Raft log is already.
//  4. The directory is unlocked: the next server finds all of it.
//
// failure is why the server stops by itself, or nil.
func (s *Server) stop(ctx context.Context, failure error) {
	s.stopOnce.Do(func() {
		defer close(s.done)
		close(s.stopping)
		s.admin.Stopping()
		s.unmount()
		if s.group != nil {
			lead, cancel := context.WithTimeout(context.Background(), stopLead)
			s.group.HandOver(lead)
			cancel()
		}
		s.drain(ctx)
		s.err = s.cfg.reword(errors.Join(failure, s.closeState()))

		last, cancel := context.WithTimeout(context.Background(), stopAdmin)
		defer cancel()
		_, _ = s.admin.Shutdown(last), s.profiles.Shutdown(last)
		s.running.Wait()
	})
}

func (s *Server) drain(caller context.Context) {
	if s.redis == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopClients)
	defer cancel()
	defer context.AfterFunc(caller, func() { time.AfterFunc(stopGrace, cancel) })()
	var all sync.WaitGroup
	for what, shutdown := range map[string]func(context.Context) error{
		"connections": s.redis.Shutdown, "HTTP connections": s.http.Shutdown, "in-process calls": s.calls.Close,
	} {
		all.Go(func() {
			if err := shutdown(ctx); err != nil {
				s.log.Warn("some "+what+" were cut off", "error", err)
			}
		})
	}
	all.Wait()
}

// closeState writes what is not yet on disk and unlocks the directory.
func (s *Server) closeState() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), stopFlush)
	defer cancel()
	switch {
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
