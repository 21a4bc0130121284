//go:build (integration || packages) && unix && !race

package conformance

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// lossyProxy stands before a Raft port. While it is losing, it empties the reply to each call with a key of the failure
// table, which a follower handles like a connection that has broken after the call was sent. To break the connection
// would keep other cells' requests from being sent, and those are not lost but certainly unapplied.
type lossyProxy struct {
	addr   string
	losing atomic.Bool
}

// addProxies makes the nodes, which have not started yet, reach each other through proxies.
func (d *deployment) addProxies() {
	d.proxies = map[*harness.Node]*lossyProxy{}
	for _, n := range d.nodes {
		d.proxies[n] = d.startProxy(n.Config.Raft.Addr)
		n.Config.Raft.Advertise = d.proxies[n].addr
	}
	for _, n := range d.nodes {
		n.Config.Raft.Join = d.nodes.RaftAddrs()
	}
}

func (d *deployment) startProxy(target string) *lossyProxy {
	p, listen := &lossyProxy{addr: d.cluster.Addr()}, new(net.ListenConfig).Listen
	if !d.process {
		listen = d.cluster.Network().Host("proxy").Listen
	}
	listener, err := listen(d.t.Context(), "tcp", p.addr)
	must(d.t, err)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer near.Close()
				if far, err := d.cluster.Dialer("proxy")(d.t.Context(), "tcp", target); err == nil {
					defer context.AfterFunc(d.t.Context(), func() { _, _ = near.Close(), far.Close() })()
					p.relay(near, far)
				}
			})
		}
	})
	d.t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return p
}

// relay carries one connection. The formats are those of cluster/internal/port.
func (p *lossyProxy) relay(near, far net.Conn) {
	var doomed sync.Map // numbers of calls
	var both sync.WaitGroup
	calls, replies := bufio.NewReader(near), bufio.NewReader(far)
	class, _ := calls.Peek(1)
	framed := string(class) == "C" // otherwise a stream of Raft's
	carry := func(dst net.Conn, src *bufio.Reader, handshake message, edit func(call uint64, b []byte) []byte) {
		defer near.Close()
		defer far.Close()
		if !framed {
			_, _ = io.Copy(dst, src)
			return
		}
		next, err := handshake.read(src)
		for err == nil {
			_, _ = dst.Write(next) // if it fails, so does the other direction's read
			next, err = frame.read(src)
			if err == nil {
				next = edit(binary.LittleEndian.Uint64(next[4:]), next)
			}
		}
	}
	both.Go(func() {
		carry(far, calls, hello, func(call uint64, b []byte) []byte {
			if p.losing.Load() && bytes.Contains(b, []byte(keyMark)) {
				doomed.Store(call, true)
			}
			return b
		})
	})
	carry(near, replies, welcome, func(call uint64, b []byte) []byte {
		if _, lost := doomed.LoadAndDelete(call); lost {
			b = b[:frameHead]
			binary.LittleEndian.PutUint32(b, frameHead-4)
		}
		return b
	})
	both.Wait()
}

// frameHead is the bytes before a frame's payload: its length (4), the call's number (8) and its kind.
const frameHead = 13

// message says how to find the end of a message: it has a head, with the size of the rest.
type message struct {
	head int
	rest func(head []byte) int
}

var (
	hello   = message{10, func(head []byte) int { return int(binary.LittleEndian.Uint16(head[8:])) }}
	welcome = message{8, func(head []byte) int { return int(head[7]) }}
	frame   = message{4, func(head []byte) int { return int(binary.LittleEndian.Uint32(head)) }}
)

func (m message) read(r *bufio.Reader) ([]byte, error) {
	head, err := r.Peek(m.head)
	if err != nil {
		return nil, err
	}
	all := make([]byte, m.head+m.rest(head))
	_, err = io.ReadFull(r, all)
	return all, err
}
