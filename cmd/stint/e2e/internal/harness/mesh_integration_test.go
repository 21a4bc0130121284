//go:build integration && unix

package harness

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// echo listens and sends back what comes after the handshake, with the handshake.
func echo(t *testing.T) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return l.Addr().String()
}

const greeting = "Cstint\x01\x01\x0d\x00\x02c1\x04n1.a\x04n2.b"

// visit connects through a proxy as node n1 and reads its greeting back.
func visit(t *testing.T, proxy string) net.Conn {
	c, err := net.Dial("tcp", proxy)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	say(t, c, greeting)
	hear(t, c, greeting)
	return c
}

func say(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

func hear(t *testing.T, c net.Conn, want string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(testnet.Patience))
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("got %q, %v, want %q", got, err, want)
	}
}

// silent expects nothing to come for a while.
func silent(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := c.Read(make([]byte, 1)); n != 0 || !isTimeout(err) {
		t.Fatalf("want silence, got %d bytes, %v", n, err)
	}
}

func isTimeout(err error) bool {
	e, ok := err.(net.Error)
	return ok && e.Timeout()
}

func TestHeldBytesArriveWhenTheyAreReleased(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	c := visit(t, m.proxy("n2", echo(t)))
	m.setFault("n2", "n1", testnet.Fault{Hold: true})
	say(t, c, "request")
	silent(t, c)
	m.heal()
	hear(t, c, "request")
	m.setFault("n1", "n2", testnet.Fault{Hold: true})
	say(t, c, "again")
	silent(t, c)
	m.heal()
	hear(t, c, "again")
}

func TestAnswersCanPassAlone(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	c := visit(t, m.proxy("n2", echo(t)))
	m.setFault("n2", "n1", testnet.Fault{Hold: true, RequestsOnly: true})
	say(t, c, "request")
	hear(t, c, "request")
	m.setFault("n1", "n2", testnet.Fault{Hold: true, RequestsOnly: true})
	say(t, c, "request")
	silent(t, c)
}

func TestAConnectionThatHasLostBytesEndsWhenTheWayIsFree(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	proxy := m.proxy("n2", echo(t))
	c := visit(t, proxy)
	m.setFault("n1", "n2", testnet.Fault{Drop: true})
	m.setFault("n2", "n1", testnet.Fault{Drop: true})
	say(t, c, "request")
	testnet.Eventually(t, "the request is lost", func() (torn bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		for l := range m.links {
			torn = torn || l.torn
		}
		return torn
	})
	m.setFault("n1", "n2", testnet.Fault{})
	silent(t, c)
	m.setFault("n2", "n1", testnet.Fault{})
	wantClosed(t, c)
	visit(t, proxy)
}

func wantClosed(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(testnet.Patience))
	if n, err := c.Read(make([]byte, 1)); n != 0 || err == nil || isTimeout(err) {
		t.Fatalf("want a closed connection, got %d bytes, %v", n, err)
	}
}

func TestARefusalEndsOldAndNewConnections(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	proxy := m.proxy("n2", echo(t))
	old := visit(t, proxy)
	m.setFault("n1", "n2", testnet.Fault{Refuse: true})
	wantClosed(t, old)
	c, err := net.Dial("tcp", proxy)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	say(t, c, greeting)
	wantClosed(t, c)
	m.heal()
	visit(t, proxy)
}

func TestOtherWaysAreFreeWhileOneIsCut(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	m.setFault("n1", "n2", testnet.Fault{Drop: true})
	m.setFault("n2", "n3", testnet.Fault{Drop: true})
	c, err := net.Dial("tcp", m.proxy("n3", echo(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	say(t, c, greeting)
	hear(t, c, greeting)
}

func TestADelayKeepsTheOrderAndTakesAsLongAsItSays(t *testing.T) {
	m := newMesh(t)
	m.proxy("n1", echo(t))
	c := visit(t, m.proxy("n2", echo(t)))
	m.setFault("n1", "n2", testnet.Fault{Delay: 60 * time.Millisecond})
	begun := time.Now()
	say(t, c, "one ")
	say(t, c, "two")
	hear(t, c, "one two")
	if took := time.Since(begun); took < 60*time.Millisecond {
		t.Fatalf("it took %v", took)
	}
}

func TestWhatIsNoHandshakeIsNotCarried(t *testing.T) {
	for _, text := range []string{"PING\r\n\r\n", "", "Rstint\x01\x01\x02\x00\x05ab", "Rstint\x01\x01\x00\x00", "HTTP/1.1 200 OK"} {
		if _, _, err := readHello(strings.NewReader(text)); err == nil {
			t.Errorf("%q was taken for a handshake", text)
		}
	}
	rest := strings.NewReader(greeting + "rest")
	name, hello, err := readHello(rest)
	if err != nil || name != "n1" || string(hello) != greeting || rest.Len() != 4 {
		t.Errorf("got %q %q %v, %d bytes left", name, hello, err, rest.Len())
	}
}
