//go:build unix

package harness

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// mesh is the network between the Raft ports of processes. Every node advertises the address of a proxy. A dialer
// names itself in the handshake, so each direction between two nodes can have a fault of its own.
type mesh struct {
	t  testing.TB
	wg sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	faults  map[direction]testnet.Fault
	changed chan struct{} // closed when faults change
	links   map[*link]struct{}
	proxies map[string]net.Listener // by the name of the node behind it
	failed  error                   // the first reason why a connection could not be carried
}

// direction is from one node to another, by their names.
type direction struct{ from, to string }

func newMesh(t testing.TB) *mesh {
	m := &mesh{
		t: t, faults: map[direction]testnet.Fault{}, changed: make(chan struct{}),
		links: map[*link]struct{}{}, proxies: map[string]net.Listener{},
	}
	t.Cleanup(func() {
		m.close()
		if m.failed != nil {
			t.Error(m.failed)
		}
	})
	return m
}

func (m *mesh) close() {
	m.change(func() {
		m.closed = true
		for _, l := range m.proxies {
			_ = l.Close()
		}
	})
	m.wg.Wait()
}

// proxy returns the address of a new proxy for the node with this name, which listens at target.
func (m *mesh) proxy(name, target string) (addr string) {
	m.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	m.mu.Lock()
	m.proxies[name] = l
	m.mu.Unlock()
	m.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			m.wg.Go(func() { m.carry(c, name, target) })
		}
	})
	return l.Addr().String()
}

func (m *mesh) setFault(from, to string, f testnet.Fault) {
	m.change(func() { m.faults[direction{from, to}] = f })
}

func (m *mesh) heal() { m.change(func() { clear(m.faults) }) }

func (m *mesh) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	for s := range m.links {
		if m.resets(s) {
			s.end()
		}
	}
	close(m.changed)
	m.changed = make(chan struct{})
}

// resets reports whether a connection must end now. The caller holds m.mu.
func (m *mesh) resets(s *link) bool {
	there, back := m.faults[direction{s.from, s.to}], m.faults[direction{s.to, s.from}]
	return m.closed || there.Refuse || (s.torn && !there.Drop && !back.Drop)
}

// link is one connection between two nodes.
type link struct {
	from, to  string // who has connected to whom
	near, far net.Conn
	done      chan struct{}
	torn      bool // bytes of it were lost; under mesh.mu
	once      sync.Once
}

func (s *link) end() {
	s.once.Do(func() {
		close(s.done)
		_ = s.near.Close()
		_ = s.far.Close()
	})
}

// helloTimeout bounds the wait for a handshake.
const helloTimeout = 5 * time.Second

// carry carries the bytes of a connection to the node called to.
func (m *mesh) carry(near net.Conn, to, target string) {
	_ = near.SetReadDeadline(time.Now().Add(helloTimeout))
	from, hello, err := readHello(near)
	if err == nil && !m.knows(from) {
		err = fmt.Errorf("%w: a node called %q is not known here", errHello, from)
	}
	if err != nil {
		_ = near.Close()
		if errors.Is(err, errHello) {
			m.fail(err)
		}
		return
	}
	_ = near.SetReadDeadline(time.Time{})
	far, err := net.Dial("tcp", target)
	if err != nil {
		_ = near.Close()
		return
	}
	s := &link{from: from, to: to, near: near, far: far, done: make(chan struct{})}
	m.mu.Lock()
	m.links[s] = struct{}{}
	if m.resets(s) {
		s.end()
	}
	m.mu.Unlock()
	var pumps sync.WaitGroup
	pumps.Go(func() { m.pump(s, direction{from, to}, false, near, far, hello) })
	pumps.Go(func() { m.pump(s, direction{to, from}, true, far, near, nil) })
	pumps.Wait()
	s.end()
	m.mu.Lock()
	delete(m.links, s)
	m.mu.Unlock()
}

// knows says whether a node has a proxy. Cuts would have no effect on one that says
// its name in a way that is not understood here.
func (m *mesh) knows(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proxies[name] != nil
}

func (m *mesh) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failed == nil {
		m.failed = fmt.Errorf("the network of the tests does not carry a connection: %w", err)
	}
}

// chunk is bytes on their way.
type chunk struct {
	data []byte
	due  time.Time
}

// pump carries bytes of one direction, first those of hello. response says that they go to the dialer.
func (m *mesh) pump(s *link, w direction, response bool, src, dst net.Conn, hello []byte) {
	queue := make(chan chunk, 1<<10)
	m.wg.Go(func() {
		defer s.end()
		for c := range queue {
			if !m.await(s, w, response, c.due) {
				return
			}
			if m.lose(s, w, response) {
				continue
			}
			if _, err := dst.Write(c.data); err != nil {
				return
			}
		}
	})
	defer close(queue)
	next, buf := hello, make([]byte, 32<<10)
	for {
		if len(next) > 0 {
			select {
			case queue <- chunk{next, time.Now().Add(m.fault(w).Delay)}:
			case <-s.done:
				return
			}
		}
		n, err := src.Read(buf)
		next = bytes.Clone(buf[:n])
		if err != nil && n == 0 {
			return
		}
	}
}

func (m *mesh) fault(w direction) testnet.Fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.faults[w]
}

// await waits until bytes in a direction may arrive, and returns false if the
// connection has ended before.
func (m *mesh) await(s *link, w direction, response bool, due time.Time) bool {
	if wait := time.Until(due); wait > 0 {
		select {
		case <-time.After(wait):
		case <-s.done:
			return false
		}
	}
	for {
		m.mu.Lock()
		f, changed := m.faults[w], m.changed
		m.mu.Unlock()
		if !f.Hold || (f.RequestsOnly && response) {
			return true
		}
		select {
		case <-changed:
		case <-s.done:
			return false
		}
	}
}

// lose says whether bytes in a direction are lost now.
func (m *mesh) lose(s *link, w direction, response bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.faults[w]
	lost := f.Drop && !(f.RequestsOnly && response)
	s.torn = s.torn || lost
	return lost
}

var errHello = errors.New("not a handshake")

// readHello reads the first bytes on a connection to a Raft port, and no byte
// beyond them: the kind of the connection, "stint", two versions, the length of
// the rest, then cluster, sender and receiver, each with its length before it. name
// is the sender's, without its incarnation.
func readHello(r io.Reader) (name string, hello []byte, err error) {
	hello = make([]byte, 10)
	if _, err := io.ReadFull(r, hello); err != nil {
		return "", nil, err
	}
	if string(hello[1:6]) != "stint" {
		return "", nil, fmt.Errorf("%w: %q", errHello, hello)
	}
	rest := make([]byte, binary.LittleEndian.Uint16(hello[8:]))
	if _, err := io.ReadFull(r, rest); err != nil {
		return "", nil, err
	}
	hello = append(hello, rest...)
	var words [2]string
	for i := range words {
		if len(rest) == 0 || len(rest) <= int(rest[0]) {
			return "", nil, fmt.Errorf("%w: %q", errHello, hello)
		}
		words[i], rest = string(rest[1:1+rest[0]]), rest[1+rest[0]:]
	}
	name = words[1]
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		name = name[:i]
	}
	return name, hello, nil
}
