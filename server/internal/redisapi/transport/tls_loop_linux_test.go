package transport

import (
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/network/certs"
)

// tlsLoop is a TLS server with one event loop, which takes a connection as soon as it can.
type tlsLoop struct {
	*Server
	t         testing.TB
	authority *authority
	addr      string
}

func newTLSLoop(t testing.TB, o Options, edits ...func(*Server)) *tlsLoop {
	s := &tlsLoop{Server: newServer(t, o), t: t, authority: newAuthority(t)}
	s.o.Loops = 1
	s.initialRounds = 0
	s.minBackoff = 0
	for _, edit := range edits {
		edit(s.Server)
	}
	if !s.loops.start() {
		t.Fatal("the event loop did not start")
	}
	s.addr = tlsOnLoopback(t, s.Server, s.authority.load(nil))
	return s
}

func neverReturnToLoop(s *Server) { s.minBackoff = maxBackoffRounds }

// connect returns a client whose connection is on the loop.
func (s *tlsLoop) connect() (*recordClient, *conn) {
	s.t.Helper()
	c := dialRecords(s.t, s.addr, s.authority.client(nil))
	return c, s.awaitNewestOnLoop()
}

func (s *tlsLoop) awaitNewestOnLoop() *conn {
	s.t.Helper()
	served := s.connByID(s.Stats().Accepted)
	s.awaitOnLoop(served)
	return served
}

func (s *tlsLoop) awaitOnLoop(c *conn) {
	s.t.Helper()
	testnet.Eventually(s.t, "the connection is on the loop", func() bool { return isOnLoop(c) })
}

// runOnLoop runs f after the loop has handled its ready connections.
func (s *tlsLoop) runOnLoop(f func(*eventLoop)) {
	done := make(chan struct{})
	s.loops.postToAll(func(l *eventLoop) {
		defer close(done)
		f(l)
	})
	<-done
}

func (s *tlsLoop) awaitLoopIteration() { s.runOnLoop(func(*eventLoop) {}) }

// shrinkSendBuffer makes the server's socket fill up after few replies.
func (s *tlsLoop) shrinkSendBuffer(c *conn) {
	s.runOnLoop(func(*eventLoop) { _ = unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 1) })
}

// sendUntilHandoff sends one command at a time without reading, until the connection leaves the loop.
func (s *tlsLoop) sendUntilHandoff(served *conn, send func()) {
	for sent := uint64(1); isOnLoop(served); sent++ {
		send()
		for isOnLoop(served) && (served.commands.Load() < sent || s.flushing.Load() > 0) {
			s.awaitLoopIteration()
		}
		s.awaitLoopIteration()
	}
}

func TestTLSRecordsInPiecesDoNotBlockTheLoop(t *testing.T) {
	s := newTLSLoop(t, Options{}, neverReturnToLoop)
	c, served := s.connect()
	other, _ := s.connect()
	records := slices.Concat(c.sealData("ECHO he"), c.sealKeyUpdate(1), c.sealData("llo\r\n"))
	for piece := range slices.Chunk(records, 1) {
		c.sendRecords(piece)
		other.ping()
	}
	c.want(bulk("hello"))
	if !isOnLoop(served) {
		t.Error("the connection has left the loop")
	}
}

func TestTLSRecordsThatArriveTogetherAreAllServed(t *testing.T) {
	s := newTLSLoop(t, Options{})
	for _, burst := range []struct{ records, padding int }{{2, 0}, {1500, 0}, {8, 16_000}} {
		c, _ := s.connect()
		var records []byte
		var want strings.Builder
		for i := range burst.records {
			records = append(records, c.seal(dataRecord, fmt.Sprintf("ECHO %d\r\n", i), burst.padding)...)
			want.WriteString(bulk(fmt.Sprint(i)))
		}
		c.sendRecords(records)
		c.want(want.String())
	}
}

// Padding and key updates yield no plaintext, so only the read budget makes the loop turn to other connections.
func TestALoopReadsABoundedAmountOfCiphertext(t *testing.T) {
	s := newTLSLoop(t, Options{})
	for _, burst := range []struct{ records, padding, maxRead int }{{5, 8000, 4}, {1000, 0, 100}} {
		c, served := s.connect()
		c.sendRecords(c.seal(dataRecord, "PING\r\n", 16_000)) // grows the buffer of the tls.Conn
		c.want("+PONG\r\n")
		var records []byte
		for range burst.records {
			records = append(records, c.seal(dataRecord, "\n", burst.padding)...)
		}
		s.runOnLoop(func(l *eventLoop) {
			c.sendRecords(records)
			n := 0
			for n == 0 && served.fd != 0 {
				_, n = l.readInput(served, l.in)
			}
			if n == 0 || n > burst.maxRead {
				t.Errorf("%+v: one event has read %d records", burst, n)
			}
		})
	}
}

// cutSession replies to each batch with its number of commands, and whether its pipeline may continue.
type cutSession struct {
	echoSession
	commands int
}

func (s *cutSession) Command([][]byte, bool) bool {
	s.commands++
	return true
}

func (s *cutSession) Flush(out []byte, cut bool) ([]byte, bool, error) {
	out = fmt.Appendln(out, s.commands, cut)
	s.commands = 0
	return out, false, nil
}

// If a pipeline seemed to end with a record, its first command could get CLUSTERDOWN while the others are charged.
func TestAPipelineDoesNotEndWithATLSRecord(t *testing.T) {
	for _, initialRounds := range []int{0, maxBackoffRounds} {
		o := Options{NewSession: func(ConnInfo) Session { return new(cutSession) }}
		s := newTLSLoop(t, o, func(s *Server) { s.initialRounds = initialRounds })
		c := dialRecords(t, s.addr, s.authority.client(nil))
		if initialRounds == 0 {
			s.awaitNewestOnLoop()
		}
		for _, split := range []int{1, 5, 10} {
			first := c.sealData("PING\r\n")
			second := c.sealData("PING\r\n")
			c.sendRecords(first, second[:split])
			c.want("1 true\n")
			c.sendRecords(second[split:], c.sealData("PING\r\n"))
			c.want("2 false\n")
		}

		var records []byte
		for range 500 {
			records = append(records, c.sealData("PING\r\n")...)
		}
		c.sendRecords(records)
		for left := 500; left > 0; {
			var commands int
			var cut bool
			_, err := fmt.Fscanln(c.Reader, &commands, &cut)
			left -= commands
			if err != nil || left > 0 && !cut {
				t.Fatalf("the pipeline has ended with %d commands left: %v", left, err)
			}
		}
	}
}

func TestTLSKeyUpdatesAreAnsweredOnTheLoop(t *testing.T) {
	s := newTLSLoop(t, Options{}, neverReturnToLoop)
	c, served := s.connect()
	replyBytes := func(records ...[]byte) int {
		before := len(c.received.read)
		c.sendRecords(records...)
		c.want("+PONG\r\n")
		return len(c.received.read) - before
	}
	replyBytes(c.sealData("PING\r\n"))
	for range 20 {
		alone := replyBytes(c.sealKeyUpdate(0), c.sealData("PING\r\n"))
		withUpdate := replyBytes(c.sealKeyUpdate(1), c.sealData("PING\r\n"))
		if withUpdate <= alone {
			t.Fatal("the server has not updated its key on request")
		}
	}
	if !isOnLoop(served) {
		t.Error("the connection has left the loop")
	}
}

// The TCP connection stays open, so epoll reports nothing after the alert.
func TestCloseNotifyEndsAConnectionOnTheLoop(t *testing.T) {
	s := newTLSLoop(t, Options{})
	for _, commands := range []int{0, 1, 3000} {
		c, _ := s.connect()
		c.sendRecords(c.sealData(strings.Repeat("PING\r\n", commands)), c.sealCloseNotify())
		c.want(strings.Repeat("+PONG\r\n", commands))
		c.wantCloseNotify()
	}
}

func TestTheLoopSendsCloseNotify(t *testing.T) {
	for name, end := range map[string]func(*tlsLoop, *recordClient){
		"kill":     func(s *tlsLoop, _ *recordClient) { s.Kill(1) },
		"panic":    func(_ *tlsLoop, c *recordClient) { c.send("PANIC\r\n") },
		"shutdown": func(s *tlsLoop, _ *recordClient) { _ = s.Shutdown(s.t.Context()) },
		"idle timeout": func(s *tlsLoop, _ *recordClient) {
			s.runOnLoop(func(l *eventLoop) { l.sweepIdleConns(l.now.Add(2*time.Hour), 0) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTLSLoop(t, Options{IdleTimeout: time.Hour})
			c, _ := s.connect()
			end(s, c)
			c.wantCloseNotify()
		})
	}
}

func TestAMalformedTLSRecordEndsOnlyItsConnection(t *testing.T) {
	s := newTLSLoop(t, Options{})
	other, _ := s.connect()
	for alert, malformed := range map[string]func(*recordClient) []byte{
		"bad record MAC":     func(*recordClient) []byte { return append([]byte{dataRecord, 3, 3, 0, 32}, make([]byte, 32)...) },
		"record overflow":    func(*recordClient) []byte { return []byte{dataRecord, 3, 3, 0xff, 0xff} },
		"protocol version":   func(*recordClient) []byte { return []byte("PING\r\n") },
		"unexpected message": func(c *recordClient) []byte { return c.seal(handshakeRecord, "\x05\x00\x00\x00", 0) },
	} {
		c, served := s.connect()
		c.sendRecords(c.sealData("PING\r\n"), malformed(c))
		if _, err := io.ReadAll(c); err == nil || !strings.Contains(err.Error(), alert) {
			t.Errorf("got %v, want the alert %q", err, alert)
		}
		testnet.Eventually(t, "the connection is closed", func() bool { return s.Stats().Current == 1 })
		if served.commands.Load() != 0 {
			t.Errorf("%s: a command ran although it could get no reply", alert)
		}
		other.ping()
	}
}

func TestASlowTLSReaderLeavesTheLoopAndLosesNoReply(t *testing.T) {
	s := newTLSLoop(t, Options{})
	c, served := s.connect()
	other, _ := s.connect()
	s.shrinkSendBuffer(served)
	var want strings.Builder
	s.sendUntilHandoff(served, func() {
		word := fmt.Sprintf("%03000d", want.Len())
		c.sendRecords(c.sealKeyUpdate(1), c.sealData("ECHO "+word+"\r\n"))
		want.WriteString(bulk(word))
	})
	other.ping()
	c.want(want.String())
	s.awaitOnLoop(served)
	testnet.Eventually(t, "each reply is counted once", func() bool { return served.bytesOut.Load() == uint64(want.Len()) })
	c.sendRecords(c.sealData("PING\r\n"))
	c.want("+PONG\r\n")
}

func TestATLSClientThatStopsReadingOnTheLoopIsClosed(t *testing.T) {
	s := newTLSLoop(t, Options{}, func(s *Server) { s.writeTimeout = 10 * time.Millisecond })
	c, served := s.connect()
	s.shrinkSendBuffer(served)
	for range 100_000 {
		if _, err := fmt.Fprintf(c, "ECHO %03000d\r\n", 0); err != nil {
			break
		}
		s.awaitLoopIteration()
	}
	if got := s.Stats().SlowClosed; got != 1 {
		t.Errorf("%d connections were closed as slow, want 1", got)
	}
}

// Each handoff happens in the middle of a command and of a record, and each record exceeds the goroutine's buffer.
func TestTLSHandoffKeepsBufferedInput(t *testing.T) {
	s := newTLSLoop(t, Options{})
	c, served := s.connect()
	for _, pings := range []int{0, 0, 2000, 2000} {
		first := c.sealData("BIG 1\r\n" + strings.Repeat("PING\r\n", pings) + "ECHO he")
		second := c.sealData("llo\r\n")
		c.sendRecords(first, second[:10])
		c.want(bulk("\x00") + strings.Repeat("+PONG\r\n", pings))
		if pings == 0 || !s.o.FlushWaits { // a loop that submits batches does not take deep pipelines
			s.awaitOnLoop(served)
		}
		c.sendRecords(second[10:])
		c.want(bulk("hello"))
	}
}

func TestRecordsThatTheGoroutineHasBufferedAreServed(t *testing.T) {
	s := newTLSLoop(t, Options{}, func(s *Server) { s.initialRounds = 1 })
	c := dialRecords(t, s.addr, s.authority.client(nil))
	c.sendRecords(c.sealData("ECHO a\r\n"), c.sealData("ECHO b\r\n"), c.sealData("ECHO c\r\n"))
	c.want(bulk("a") + bulk("b") + bulk("c"))
	s.awaitNewestOnLoop()
}

func TestClientCertificatesRotateWhileConnectionsAreOnTheLoop(t *testing.T) {
	s := newTLSLoop(t, Options{})
	oldCA := newAuthority(t)
	newCA := newAuthority(t)
	files := s.authority.newFiles(oldCA)
	certs, err := certs.Load(files)
	if err != nil {
		t.Fatal(err)
	}
	addr := tlsOnLoopback(t, s.Server, certs)
	established := dialTLS(t, addr, s.authority.client(oldCA))
	s.awaitNewestOnLoop()

	s.authority.renew(files, "stint.test")
	write(t, files.CA, certPEM(newCA.cert))
	if err := certs.Reload(); err != nil {
		t.Fatal(err)
	}
	config := s.authority.client(newCA)
	config.MaxVersion = tls.VersionTLS12
	renewed := dialTLS(t, addr, config)
	s.awaitNewestOnLoop()
	for _, c := range []*client{established, renewed} {
		c.ping()
		c.send("BIG 1\r\n")
		c.want(bulk("\x00"))
	}
	if _, err := dialTLS(t, addr, s.authority.client(oldCA)).ReadByte(); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a certificate of the old CA gets %v", err)
	}
}

// echoSession replies to each command with its arguments. A command whose name starts with S needs a goroutine.
type echoSession struct {
	five
	replies []byte
	slow    bool
}

func (s *echoSession) Command(args [][]byte, wait bool) bool {
	slow := strings.HasPrefix(string(args[0]), "S")
	if slow && !wait {
		return false
	}
	s.slow = s.slow || slow
	s.replies = fmt.Appendf(s.replies, "+%q\r\n", args)
	return true
}

func (s *echoSession) Flush(out []byte, _ bool) ([]byte, bool, error) {
	out = append(out, s.replies...)
	*s = echoSession{}
	return out, false, nil
}

func (s *echoSession) CanSubmit() bool { return true }
func (s *echoSession) Concluded() bool { return !s.slow }

func (s *echoSession) Submit(_ bool, answered func()) bool {
	go answered()
	return true
}

// FuzzTLSOnLoops checks that both kinds of loop reply over TLS as a goroutine does in plaintext. The seed chooses
// the record boundaries, padding, key updates and TCP segments.
func FuzzTLSOnLoops(f *testing.F) {
	f.Add("PING\r\n*2\r\n$4\r\nECHO\r\n$4\r\na\r\nb\r\n\r\n*0\r\n", uint8(0), uint64(1))
	f.Add("ECHO \"x\\x20y\"\r\nSLOW 'a b'\r\nPING\n", uint8(200), uint64(2))
	f.Add("*1\r\n$5000\r\n"+strings.Repeat("x", 5000)+"\r\n", uint8(7), uint64(3))
	f.Add("PING\r\n*1\r\n$-1\r\nPING\r\n", uint8(1), uint64(4))
	f.Add("GET / HTTP/1.1\r\n\r\n", uint8(0), uint64(5))
	newSession := func(ConnInfo) Session { return new(echoSession) }
	reference := newServer(f, Options{NewSession: newSession})
	reference.o.Loops = 0
	referenceAddr := plainOnLoopback(f, reference)
	servers := []*tlsLoop{
		newTLSLoop(f, Options{NewSession: newSession, Turns: 1}),
		newTLSLoop(f, Options{NewSession: newSession, FlushWaits: true, StartCommit: func() bool { return false }}),
	}
	f.Fuzz(func(t *testing.T, pipeline string, repeats uint8, seed uint64) {
		input := strings.Repeat(pipeline, min(int(repeats), bufLarge/(len(pipeline)+1))+1)
		plain := dialPlain(t, referenceAddr)
		go func() {
			_, _ = io.WriteString(plain, input)
			_ = plain.Conn.(halfCloser).CloseWrite()
		}()
		want := plain.end()
		for _, s := range servers {
			c := dialRecords(t, s.addr, s.authority.client(nil))
			replies := make(chan string)
			go func() {
				all, err := io.ReadAll(c)
				replies <- fmt.Sprint(string(all), err)
			}()
			random := rand.New(rand.NewPCG(seed, 0))
			for _, segment := range splitRandomly(random, sealRandomly(random, c, input)) {
				_, _ = c.tcp.Write(segment) // fails if the server has closed the connection after a protocol error
				s.awaitLoopIteration()
			}
			if got := <-replies; got != fmt.Sprint(want, nil) {
				t.Errorf("FlushWaits %v: got %q, want %q", s.o.FlushWaits, got, want)
			}
		}
	})
}

// sealRandomly returns records that carry input and end with close_notify.
func sealRandomly(random *rand.Rand, c *recordClient, input string) (records []byte) {
	for _, content := range splitRandomly(random, []byte(input)) {
		if random.IntN(8) == 0 {
			records = append(records, c.sealKeyUpdate(0)...)
		}
		padding := min(random.IntN(64), tlsRecord-len(content))
		records = append(records, c.seal(dataRecord, string(content), padding)...)
	}
	return append(records, c.sealCloseNotify()...)
}

// splitRandomly cuts data into pieces of 1 byte to 16 KiB.
func splitRandomly(random *rand.Rand, data []byte) (pieces [][]byte) {
	for len(data) > 0 {
		size := min(len(data), 1+random.IntN(1<<random.IntN(15)))
		pieces = append(pieces, data[:size])
		data = data[size:]
	}
	return pieces
}
