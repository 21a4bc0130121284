package transport

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLittleWorkOvertakesMuchButDoesNotStarveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := fairSemaphore{size: 1}
		first := gate.acquire(1)
		var order []int // guarded by the turn
		var clients sync.WaitGroup
		client := func(work, times int) {
			clients.Go(func() {
				for range times {
					mine := gate.acquire(work)
					order = append(order, work)
					time.Sleep(time.Microsecond)
					gate.release(&mine)
				}
			})
			synctest.Wait()
		}
		for range 100 {
			client(1000, 1)
		}
		client(10, 1)
		for range 3 {
			client(11, 10_000)
		}
		gate.release(&first)
		clients.Wait()
		if at := slices.Index(order, 10); at > 1 {
			t.Errorf("the small one is served after %d others", at)
		}
		if late := order[20_000:]; slices.Contains(late, 1000) {
			t.Error("a large one waits for more than twice the work that was ahead of it")
		}
	})
}

func TestABlockedCommandDoesNotKeepItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := fairSemaphore{size: 1}
		blocked, begun := gate.acquire(1), time.Now()
		next := gate.acquire(1)
		if waited := time.Since(begun); waited != permitStallTimeout {
			t.Errorf("waited %v", waited)
		}
		gate.release(&blocked)
		if gate.taken != 1 {
			t.Errorf("%d turns are taken after a stale one was given back", gate.taken)
		}
		gate.release(&next)
		if gate.taken != 0 {
			t.Errorf("%d turns are taken at the end", gate.taken)
		}
	})
}

// laborious is a toy whose commands take a microsecond each, on the one processor that all share.
type laborious struct {
	toy
	processor chan struct{}
	waiting   *atomic.Int64 // commands of all sessions that were parsed and have no reply
}

func (s *laborious) Command(args [][]byte, wait bool) bool {
	s.waiting.Add(1)
	return s.toy.Command(args, wait)
}

func (s *laborious) Flush(out []byte, cut bool) ([]byte, bool, error) {
	s.processor <- struct{}{}
	time.Sleep(time.Duration(len(s.pending)) * time.Microsecond)
	<-s.processor
	s.waiting.Add(-int64(len(s.pending)))
	return s.toy.Flush(out, cut)
}

// flooded serves clients that each have sent a pipeline of 3,500 bytes, while the processor is not available yet.
func flooded(t *testing.T, o Options, clients int) (l *pipes, waiting *atomic.Int64, resume, wait func()) {
	processor, waiting := make(chan struct{}, 1), new(atomic.Int64)
	o.NewSession = func(ConnInfo) Session { return &laborious{toy{open: true}, processor, waiting} }
	s, l := newServer(t, o), newPipes()
	go func() { _ = s.Serve(l) }()
	processor <- struct{}{}
	var flood sync.WaitGroup
	word := strings.Repeat("x", 63)
	for range clients {
		c := l.dial(t)
		c.send(strings.Repeat("ECHO "+word+"\r\n", 50))
		flood.Go(func() { c.want(strings.Repeat("$63\r\n"+word+"\r\n", 50)) })
		synctest.Wait()
	}
	return l, waiting, func() { <-processor }, flood.Wait
}

func TestASingleCommandOvertakesAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, resume, wait := flooded(t, Options{Turns: 1}, 100)
		defer wait()
		resume()
		begun := time.Now()
		l.dial(t).ping()
		if waited := time.Since(begun); waited > 101*time.Microsecond {
			t.Errorf("it has waited for %d commands", waited/time.Microsecond)
		}
	})
}

func TestConnectionsThatWaitShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, Options{FlushWaits: true})
		for waiting, want := range map[int64]int{0: batchBytes, 50: batchBytes, 4095: 1025, 1 << 30: 1} {
			s.flushing.Store(waiting)
			if s.fairShareBytes() != want {
				t.Errorf("beside %d others a batch has %d bytes, want %d", waiting, s.fairShareBytes(), want)
			}
		}
	})
}
