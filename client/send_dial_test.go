package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/redcon"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// serve answers one connection after the other with yes.
func serve(t *testing.T, l net.Listener) {
	server := redcon.NewServer("", func(conn redcon.Conn, cmd redcon.Command) {
		if string(cmd.Args[0]) != "THROTTLE" {
			conn.WriteError("ERR unknown command")
			return
		}
		write(conn, yes)
	}, nil, nil)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(l)
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-served
	})
}

// serveTLS serves with a certificate for 127.0.0.1 and stint.test, and returns a pool that trusts the certificate.
func serveTLS(t *testing.T) (net.Listener, *x509.CertPool) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"stint.test"},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	secure, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, secure)
	return secure, pool
}

// wantServerName fails a handshake that has not sent the name stint.test. SNI must not have a trailing dot.
func wantServerName(state tls.ConnectionState) error {
	if state.ServerName != "stint.test" {
		return fmt.Errorf("the server name is %q", state.ServerName)
	}
	return nil
}

// TestTLSAndUnixSockets are spoken for real.
func TestTLSAndUnixSockets(t *testing.T) {
	secure, pool := serveTLS(t)
	dialSecure := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, secure.Addr().String())
	}
	path := testnet.SocketPath(t)
	unix, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	serve(t, unix)

	for name, test := range map[string]struct {
		o  Options
		ok bool
	}{
		"TLS":                    {Options{Addrs: []string{secure.Addr().String()}, TLS: &tls.Config{RootCAs: pool}}, true},
		"an unknown certificate": {Options{Addrs: []string{secure.Addr().String()}, TLS: &tls.Config{}}, false},
		"a trailing dot":         {Options{Addrs: []string{"stint.test.:6390"}, Dial: dialSecure, TLS: &tls.Config{RootCAs: pool, VerifyConnection: wantServerName}}, true},
		"another name":           {Options{Addrs: []string{"other.test.:6390"}, Dial: dialSecure, TLS: &tls.Config{RootCAs: pool}}, false},
		"unix":                   {Options{Addrs: []string{"unix:" + path}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			test.o.Timeout = 10 * time.Second // a slow machine is no failure
			test.o.Mode = Policy              // which takes a wrong certificate for no outage
			test.o.Retry = -1
			c, err := New(test.o)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if r, err := throttle(t, c); r.Allowed != test.ok || (err == nil) != test.ok {
				t.Errorf("got %+v, %v", r, err)
			}
		})
	}
}

// TestLateConnectionServesTheNextCall: connecting may take longer than a call. One that
// failed late does not count as a connection.
func TestLateConnectionServesTheNextCall(t *testing.T) {
	bubble(t, Options{}, always(yes), func(t *testing.T, f *fake, c *Client) {
		f.network = func(ctx context.Context, network, addr string) (net.Conn, error) {
			time.Sleep(100 * time.Millisecond)
			return f.dial(ctx, network, addr)
		}
		for i, refuses := range []bool{true, false, false} {
			f.set(refuses, always(yes))
			if r, err := throttle(t, c); r.Allowed != (i == 2) || (i < 2 && !isTimeoutError(err)) {
				t.Errorf("call %d: %+v, %v", i, r, err)
			}
			time.Sleep(time.Second)
		}
	})
}

// slowConn is a connection to a server that takes 30 ms for each reply.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(30 * time.Millisecond)
	return c.Conn.Write(b)
}

// TestSlowServerIsGreeted: where greeting and question together take longer than a call
// may, the server is asked all the same, by as many as come at a time.
func TestSlowServerIsGreeted(t *testing.T) {
	bubble(t, Options{Mode: Open}, always(yes), func(t *testing.T, f *fake, c *Client) {
		f.network = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := f.dial(ctx, network, addr)
			return slowConn{conn}, err
		}
		ask := func() {
			var all sync.WaitGroup
			for range 10 {
				all.Go(func() { _, _ = throttle(t, c) })
			}
			all.Wait()
			time.Sleep(time.Second)
		}
		ask() // nobody is answered; after the pause one is, as the trial
		ask()
		ask()
		if s := c.Stats(); s.Late != 10 || s.Skipped != 9 || s.Allowed != 11 {
			t.Errorf("counted %+v", s)
		}
	})
}

// TestCloseEndsConnecting, and does not wait for a network that says nothing.
func TestCloseEndsConnecting(t *testing.T) {
	bubble(t, Options{Mode: Open}, always(yes), func(t *testing.T, f *fake, c *Client) {
		var connecting atomic.Int32
		f.network = func(ctx context.Context, _, _ string) (net.Conn, error) {
			connecting.Add(1)
			defer connecting.Add(-1)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		r, err := throttle(t, c)
		synctest.Wait() // the call's connection is still being made, and so is the one to be greeted in its place
		if err != nil || r.Reason != "open" || connecting.Load() != 2 {
			t.Errorf("got %+v, %v with %d connecting", r, err, connecting.Load())
		}
		began := time.Now()
		if err := c.Close(); err != nil || connecting.Load() != 0 || time.Since(began) != 0 {
			t.Errorf("closed with %v after %v, %d connecting", err, time.Since(began), connecting.Load())
		}
		if r, err := throttle(t, c); err != errCheckAfterClose {
			t.Errorf("after Close: %+v, %v", r, err)
		}
	})
}
