package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerEvent identifies the timer in epoll events, which otherwise carry a connection's index.
const timerEvent = -1

// schedule is a Poisson process.
type schedule struct {
	random *rand.Rand
	rate   float64
	due    time.Time
}

func (s *schedule) advance() {
	s.due = s.due.Add(time.Duration(s.random.ExpFloat64() / s.rate * float64(time.Second)))
}

// runOpenLoop sends each pipeline when it is due, or as soon after that as a connection is idle.
func (g *generator) runOpenLoop(ctx context.Context, start time.Time) error {
	// Use a timerfd, which has no timer slack. The timeout of epoll has only millisecond resolution.
	timer, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create a timer: %w", err)
	}
	defer syscall.Close(timer)
	if err := syscall.EpollCtl(g.epoll, syscall.EPOLL_CTL_ADD, timer, &syscall.EpollEvent{Events: syscall.EPOLLIN | edgeTriggered, Fd: timerEvent}); err != nil {
		return fmt.Errorf("poll a timer: %w", err)
	}
	next := schedule{random: g.random, rate: g.Rate, due: start}
	idle := slices.Clone(g.conns) // a queue with RoundRobin, and otherwise a stack
	var armed time.Time
	for {
		select {
		case g.end = <-g.eventEnd:
		default:
		}
		for next.due.Before(g.end) && len(idle) > 0 {
			if wait := time.Until(next.due); wait > 0 {
				if !next.due.Equal(armed) {
					armed = next.due
					if err := unix.TimerfdSettime(timer, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}, nil); err != nil {
						return fmt.Errorf("set a timer: %w", err)
					}
				}
				break
			}
			var c *conn
			if g.RoundRobin {
				c = idle[0]
				idle = idle[1:]
			} else {
				c = idle[len(idle)-1]
				idle = idle[:len(idle)-1]
			}
			if _, err := g.sendNextPipeline(c, next.due); err != nil {
				return err
			}
			next.advance()
		}
		if len(idle) == len(g.conns) {
			if !next.due.Before(g.end) {
				return nil
			}
			g.lastActivity = time.Now() // no request is in flight, so restart the reply timeout
		}
		if err := g.poll(ctx, func(c *conn, _ time.Time) error {
			idle = append(idle, c)
			return nil
		}); err != nil {
			return err
		}
	}
}

// runOpenLoopDuringEvent runs an open loop until Config.During returns.
func (g *generator) runOpenLoopDuringEvent(ctx context.Context, start time.Time) error {
	latest := g.end
	g.eventEnd = make(chan time.Time, 1)
	result := make(chan error)
	go func() {
		err := g.During()
		end := time.Now()
		if end.After(latest) {
			end, err = latest, errors.Join(err, errDuringTooLong)
		}
		g.eventEnd <- end
		result <- err
	}()
	err := g.runOpenLoop(ctx, start)
	return errors.Join(err, <-result)
}

// warmUpConnections sends one unmeasured pipeline on each connection, so that the schedule does not begin while the
// server is still accepting connections. It then runs the open loop for Config.WarmUp.
func (g *generator) warmUpConnections(ctx context.Context) error {
	now := time.Now()
	g.end = now.Add(1) // a 1 ns run sends exactly one pipeline per connection
	err := g.runClosedLoop(ctx, now)
	if err == nil && g.WarmUp > 0 {
		now = time.Now()
		g.end = now.Add(g.WarmUp)
		err = g.runOpenLoop(ctx, now)
	}
	// Reserve space for the latencies, because copying a large slice would delay the schedule.
	expected := g.Rate * min(g.Duration, time.Minute).Seconds()
	g.result = Result{latencies: make([]time.Duration, 0, int(1.1*expected))}
	return err
}
