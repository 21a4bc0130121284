package tools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/stint-dev/stint/cmd/stint/internal/respclient"
	"github.com/stint-dev/stint/server/resp"
)

// respClient runs an operator's commands, and words their errors.
type respClient struct{ *respclient.Client }

func newRESPClient(nc net.Conn) *respClient { return &respClient{respclient.New(nc)} }

// replyError is an error reply from the server.
type replyError string

func (e replyError) Error() string { return string(e) }

// withAdvice returns the error with advice, if there is any.
func (e replyError) withAdvice() string {
	switch text := string(e); {
	case strings.HasPrefix(text, "NOAUTH"):
		return "NOAUTH the server wants a password: give it with --password-file"
	case strings.HasPrefix(text, "WRONGPASS"):
		return "the server does not accept the password: " + text
	case strings.HasPrefix(text, "CLUSTERDOWN"):
		return text + "; stint status shows the nodes of the cluster"
	case strings.HasPrefix(text, "NOHISTORY"):
		return text + "; --partial exports what is stored"
	default:
		return text
	}
}

// errTimeout says that no reply has come in time.
var errTimeout = errors.New("no reply in time")

// errNil says that the reply was null.
var errNil = errors.New("the reply is nil")

// callString sends a command whose reply is a string. An error reply is returned as a replyError.
func (a *respClient) callString(args ...string) (string, error) {
	r, err := a.call(args...)
	switch {
	case err != nil:
		return "", err
	case r.Kind == '_':
		return "", errNil
	case r.Kind != '$':
		return "", resp.ErrNoRedis
	}
	return r.Text, nil
}

// call sends a command and returns the reply. An error reply is returned as a replyError.
func (a *respClient) call(args ...string) (resp.Reply, error) {
	all, err := a.Do(context.Background(), args)
	switch {
	case err != nil:
		return resp.Reply{}, err
	case all[0].Kind == '-':
		return all[0], replyError(all[0].Text)
	}
	return all[0], nil
}

// Do sends commands as one pipeline and returns a reply for each: see operate.Server.
func (a *respClient) Do(_ context.Context, commands ...[]string) ([]resp.Reply, error) {
	for _, args := range commands {
		a.Queue(args...)
	}
	all, err := a.Flush(nil, func(_ resp.Reply, err error) error { return err })
	if errors.Is(err, resp.ErrNoRedis) {
		return nil, fmt.Errorf("%w: this may be --http-addr or --admin-addr; clients use --addr, which is port 6390 by default", err)
	} else if err != nil {
		return nil, explainReadError(errors.Join(err, a.WriteErr))
	}
	return all, nil
}

// explainReadError replaces a timeout or a closed connection with an error that is clearer to the user.
func explainReadError(err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errTimeout
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET):
		return errors.New("the connection was closed without a reply; does the address speak TLS (tls:host:port)?")
	}
	return err
}
