package embedded

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/internal/redisapi/session"
	"github.com/stint-dev/stint/server/resp"
)

// threadLoad is what each session of BenchmarkThreads sends.
type threadLoad struct {
	name    string
	command string // keyMark and idMark in it are replaced for each request
	allowed string // how the reply to an allowed request begins
	depth   int    // of a pipeline
	keys    int
}

const (
	keyMark = "########"
	idMark  = "%%%%%%%%%%%%%%%%%%%%%%" // as long as the IDs of the Python and Node.js packages

	sessionsPerThread = 25
)

// No limit is reached. Receipts live so briefly that a short run includes their removal.
var threadLoads = []threadLoad{
	{"THROTTLE", "THROTTLE k:" + keyMark + " 1000000000 1/s 1", "*5\r\n:1\r\n", 1, 100_000},
	{"pipeline", "THROTTLE k:" + keyMark + " 1000000000 1/s 1", "*5\r\n:1\r\n", 16, 100_000},
	{"CHECK", "CHECK api u:" + keyMark + " 1 ID " + idMark + " TTL 500ms", "*5\r\n:200\r\n", 32, 100_000},
	{"hot", "THROTTLE k:" + keyMark + " 1000000000 1/s 1", "*5\r\n:1\r\n", 1, 1},
}

// BenchmarkThreads measures how a server with the default durability scales, without sockets and a client that would
// compete for the processors. Each thread does what an event loop does between its reads and its writes. The first
// third of -benchtime does not count, because it creates the keys. To run it with the timer slack of cmd/stint, first
// write 1000000 to /proc/self/timerslack_ns in the shell.
func BenchmarkThreads(b *testing.B) {
	for _, load := range threadLoads {
		for _, threads := range []int{1, 2} {
			b.Run(fmt.Sprintf("%s/%d", load.name, threads), func(b *testing.B) {
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + threads)) // as the stint command does
				running := startThreads(startForThreads(b), load, threads)
				var samples []threadSample
				for b.Loop() {
					time.Sleep(50 * time.Millisecond)
					samples = append(samples, running.sample())
				}
				if err := running.stop(); err != nil {
					b.Fatal(err)
				}
				first, last := samples[len(samples)/3], samples[len(samples)-1]
				b.ReportMetric(float64(last.requests-first.requests)/last.at.Sub(first.at).Seconds(), "requests/s")
			})
		}
	}
}

func TestThreadsCountEveryRequest(t *testing.T) {
	for _, load := range threadLoads {
		running := startThreads(startForThreads(t), load, 2)
		for running.sample().requests < 2000 && !running.stopping.Load() {
			runtime.Gosched()
		}
		if err := running.stop(); err != nil {
			t.Errorf("%s: %v", load.name, err)
		}
	}
}

func startForThreads(t testing.TB) *Server {
	s := start(t, Config{Dir: t.TempDir(), Standalone: &Standalone{}})
	do(t, redisOf(t, s), "POLICY", "SET", "api", 1_000_000, "1/h")
	return s
}

// threadGroup is the threads that send a load to one server.
type threadGroup struct {
	server     *Server
	generators []*generator
	stopping   atomic.Bool
	running    sync.WaitGroup
}

type threadSample struct {
	at       time.Time
	requests int64
}

func startThreads(s *Server, load threadLoad, threads int) *threadGroup {
	group := &threadGroup{server: s}
	for range threads {
		g := new(generator)
		group.generators = append(group.generators, g)
		group.running.Go(func() {
			runtime.LockOSThread() // as an event loop is
			g.err = g.sendUntil(&group.stopping, s, load)
			group.stopping.Store(true)
		})
	}
	return group
}

func (group *threadGroup) sample() threadSample {
	sample := threadSample{at: time.Now()}
	for _, g := range group.generators {
		sample.requests += g.requests.Load()
	}
	return sample
}

// stop ends the threads, and checks that the server has decided each request once.
func (group *threadGroup) stop() (err error) {
	group.stopping.Store(true)
	group.running.Wait()
	for _, g := range group.generators {
		err = errors.Join(err, g.err)
	}
	sent, stats := group.sample().requests, group.server.ks.Stats(-1)
	if err == nil && stats.Allowed != sent {
		err = fmt.Errorf("%d requests were sent, and %d allowed", sent, stats.Allowed)
	}
	return err
}

// generator is one thread. It counts once for all its sessions, because it may share a cache line with another.
type generator struct {
	requests atomic.Int64
	err      error
}

var lastSessionID atomic.Uint64

func (g *generator) sendUntil(stopping *atomic.Bool, s *Server, load threadLoad) error {
	sessions := make([]*session.Session, sessionsPerThread)
	var id uint64
	for i := range sessions {
		id = 1<<32 + lastSessionID.Add(1) // above those of the transport
		sessions[i] = session.New(s.info, session.Info{ID: id})
		defer sessions[i].Closed()
	}
	p := newGeneratedPipeline(load, id)
	for !stopping.Load() {
		for _, to := range sessions {
			if err := p.send(to); err != nil {
				return err
			}
		}
		g.requests.Add(int64(len(sessions) * load.depth))
	}
	return nil
}

// generatedPipeline is the input of a session, which is reused with other keys and IDs.
type generatedPipeline struct {
	threadLoad
	in, out     []byte
	size        int // of a request
	keyAt, idAt int // in a request; idAt is -1 without an ID
	lastID      uint64
	random      rand.PCG

	guard  resp.Guard
	limits resp.Limits
	args   [][]byte
}

func newGeneratedPipeline(load threadLoad, seed uint64) *generatedPipeline {
	words := strings.Fields(load.command)
	request := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return &generatedPipeline{
		threadLoad: load, in: bytes.Repeat([]byte(request), load.depth), size: len(request),
		keyAt: strings.Index(request, keyMark), idAt: strings.Index(request, idMark),
		lastID: seed << 40, random: *rand.NewPCG(seed, 0),
		limits: resp.DefaultLimits(), args: make([][]byte, 0, len(words)*load.depth),
	}
}

// send passes the next pipeline to a session, and fails unless all of its requests are allowed.
func (p *generatedPipeline) send(to *session.Session) (err error) {
	room := p.args
	for in := p.in; len(in) > 0; in = in[p.size:] {
		putHex(in[p.keyAt:][:len(keyMark)], p.random.Uint64()>>32*uint64(p.keys)>>32)
		if p.idAt >= 0 {
			p.lastID++
			putHex(in[p.idAt:][:len(idMark)], p.lastID)
		}
		args, _ := p.guard.Short(room, in, &p.limits)
		room = room[len(args):len(args)]
		to.Command(args, false)
	}
	p.out = p.out[:0]
	for more := true; more && err == nil; {
		p.out, more, err = to.Flush(p.out, false)
	}
	// Decoding the replies is work that scales perfectly, and would flatter the result.
	if err == nil && bytes.Count(p.out, []byte(p.allowed)) != p.depth {
		err = fmt.Errorf("want %d allowed requests, got %q", p.depth, p.out)
	}
	return err
}

func putHex(digits []byte, n uint64) {
	for i := len(digits) - 1; i >= 0; i-- {
		digits[i] = "0123456789abcdef"[n&15]
		n >>= 4
	}
}
