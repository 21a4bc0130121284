package tools

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/input"
)

// connectToResponding connects to the first address that gives any reply to PING. A single address gets no PING.
func (r *Remote) connectToResponding(stderr io.Writer) (q *respClient, err error) {
	connect := (*Remote).connect
	if len(r.Addr) > 1 {
		connect = (*Remote).connectAndPing
	}
	_, err = r.selectAddress(stderr, func(node *Remote) (err error) {
		q, err = connect(node)
		return err
	})
	return q, err
}

// extendTLSToList gives TLS to each bare host:port if the first address has it, so that moving on from the first
// address never sends the password in the clear.
func extendTLSToList(addrs []string) (extended []string) {
	for _, addr := range addrs {
		bare := !strings.Contains(addr, "://") && !strings.HasPrefix(addr, tlsPrefix) && !strings.HasPrefix(addr, "unix:")
		if bare && strings.HasPrefix(addrs[0], tlsPrefix) {
			addr = tlsPrefix + addr
		}
		extended = append(extended, addr)
	}
	return extended
}

// connectAndPing is like connect, but also fails for a frozen server, whose kernel still accepts connections.
func (r *Remote) connectAndPing() (*respClient, error) {
	q, err := r.connect()
	if err != nil {
		return nil, err
	}
	_, err = q.call("PING")
	if err == nil {
		return q, nil
	}
	_ = q.Conn.Close()
	if _, replied := errors.AsType[replyError](err); replied {
		// The user may lack only the permission for PING, or the server may have rejected and closed the
		// connection. On a new connection, the command gets the same replies as without a PING.
		return r.connect()
	}
	return nil, err
}

// selectAddress calls probe for each address in turn, until a server replies, even with an error. It returns the
// error of that probe, and names the skipped addresses on stderr. probe must change nothing on the server.
//
// Afterwards r has only the selected address, so that a command never continues on another server.
//
// Each address gets the whole --timeout, so that a longer list does not make a slow server count as down.
func (r *Remote) selectAddress(stderr io.Writer, probe func(node *Remote) error) (skipped bool, err error) {
	if len(r.Addr) == 1 {
		return false, probe(r)
	}
	var failures []string
	for _, addr := range r.Addr {
		node := *r
		node.Addr = []string{addr}
		if err := node.Validate(); err != nil { // r.Validate has checked only the first address
			failures = append(failures, fmt.Sprintf("address %d (%v)", len(failures)+1, err))
			continue
		}
		err := probe(&node)
		_, replied := errors.AsType[replyError](err)
		_, badOption := errors.AsType[cli.OptionError](err)
		if err != nil && !replied && !badOption {
			failures = append(failures, node.describeFailure(err))
			continue
		}
		for _, failure := range failures {
			fmt.Fprintln(stderr, "stint: skipped", input.Printable(failure))
		}
		*r = node
		return len(failures) > 0, err
	}
	return true, errors.New("no address can be used: " + strings.Join(failures, ", "))
}

// describeFailure names the address and why it gave no reply. It omits the advice to start a server, which is wrong
// for one node of several.
func (r *Remote) describeFailure(err error) string {
	cause := err.Error()
	switch {
	case errors.Is(err, errNoListener):
		cause = errNoListener.Error()
	case errors.Is(err, errTimeout):
		cause = "no reply within " + input.FormatDuration(r.Timeout)
	}
	return fmt.Sprintf("%s (%s)", r.Addr[0], cause)
}
