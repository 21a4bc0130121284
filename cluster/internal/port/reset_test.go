package port

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
)

// resettable is a socket that notes whether Close would reset it.
type resettable struct {
	net.Conn
	resets *atomic.Bool
}

func (r resettable) SetLinger(seconds int) error {
	r.resets.Store(seconds == 0)
	return nil
}

func TestAConnectionForCallsEndsWithAReset(t *testing.T) {
	for _, name := range []string{"TCP", "TLS"} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *pipes) {
				var resets atomic.Bool
				o := Options{Listener: n.listen("b:1"), Self: self("c", "b.1")}
				if name == "TLS" {
					a := newAuthority(t)
					o.ServerTLS, o.ClientTLS = a.configs(t, a, "b")
				}
				_, addr := open(t, o)

				o.Listener = n.listen("a:1")
				o.Self = self("c", "a.1")
				o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					socket, err := n.dial(ctx, network, addr)
					return resettable{socket, &resets}, err
				}
				caller, _ := open(t, o)
				if _, err := caller.Call(t.Context(), addr, "b.1", 1, nil); err != nil {
					t.Fatal(err)
				}
				if !resets.Load() {
					t.Error("the kernel would go on sending the calls of a connection that is given up")
				}
			})
		})
	}
}
