package rls

import (
	"context"
	"net/textproto"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/stint-dev/stint/server/internal/check"
)

const (
	tokenKey = "x-stint-token"

	// maxAuxCalls is the maximum number of concurrent auxiliary calls (health checks and reflection) per
	// connection.
	maxAuxCalls = 16
	// reflectionTimeout is how long a reflection call may last.
	reflectionTimeout = time.Minute
)

var (
	errToken           = status.Error(codes.Unauthenticated, "the call needs the server's token in the metadata "+tokenKey)
	errTooManyAuxCalls = status.Errorf(codes.ResourceExhausted, "the connection has %d health checks and reflection calls open: end one, or open another connection", maxAuxCalls)

	errProtectedMode = status.Error(codes.Unauthenticated, "stint is in protected mode: it has no token, so it serves gRPC only to its own machine or container. "+
		"Start it with --http-token-file FILE (STINT_HTTP_TOKEN_FILE), and send that token in the metadata "+tokenKey+". "+
		"To admit everyone, use --protected-mode no (STINT_PROTECTED_MODE=no).")
)

// admitCall is the gRPC tap handler. It runs on each call's headers, before a goroutine is started or the message
// is read. It checks the token, reports gateway misconfigurations, and sets a timeout for receiving the message. It
// must not block.
func (s *Server) admitCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	p, _ := peer.FromContext(ctx)
	c, path, token := p.AuthInfo.(*conn), call.FullMethodName, ""
	if values := call.Header[tokenKey]; len(values) > 0 {
		token = textproto.TrimString(values[0]) // HTTP/2 does not trim whitespace that a client copied from the token file
	}
	isStranger := s.IsStranger != nil && s.IsStranger(c.client)
	authorized := !isStranger && (!s.Token.Required() || s.Token.Check([]byte(token)))
	if authorized {
		c.markAuthorized()
	}
	if s.Excluded != nil && s.Excluded() != "" {
		c.scheduleClose()
	}
	switch {
	case strings.HasPrefix(path, "/grpc.health.v1.Health/"):
		return s.admitAuxCall(ctx, c, readTimeout)
	case !strings.HasPrefix(path, "/grpc."):
	case authorized:
		return s.admitAuxCall(ctx, c, reflectionTimeout)
	case isStranger:
		return ctx, errProtectedMode
	default:
		return ctx, errToken
	}

	// Report every misconfiguration of this call, not just the first, so that the log shows everything that needs
	// fixing.
	var err error
	if s.Call == nil || (s.HasRules != nil && !s.HasRules()) {
		s.reportMisconfiguration(ctx, check.WiringEnvoyNoRules)
		err = errNoRules
	}
	if path != methodPath {
		s.reportMisconfiguration(ctx, check.WiringEnvoyUnknownService, "path", check.Clip(path))
		err = errUnknown
	}
	switch {
	case authorized:
	case isStranger:
		s.reportMisconfiguration(ctx, check.WiringProtectedMode)
		err = errProtectedMode
	case token == "":
		s.reportMisconfiguration(ctx, check.WiringEnvoyNoToken)
		err = errToken
	default:
		s.reportMisconfiguration(ctx, check.WiringEnvoyWrongToken)
		err = errToken
	}
	if deadline, ok := ctx.Deadline(); err != nil || (ok && time.Until(deadline) <= readTimeout) { // a call with a short deadline, as Envoy normally sets, needs no extra timeout
		return ctx, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout) // affects only the reading of the message
	_ = cancel                                           // grpc-go cancels the parent when the call ends
	return ctx, nil
}

// timeoutTimerKey is the context key for the *time.Timer that cancels a health check or reflection call.
type timeoutTimerKey struct{}

// admitAuxCall admits a health check or a reflection call. The call is canceled after timeout, or when the server
// stops.
func (s *Server) admitAuxCall(ctx context.Context, c *conn, timeout time.Duration) (context.Context, error) {
	if c.auxCalls.Add(1) > maxAuxCalls {
		c.auxCalls.Add(-1)
		return ctx, errTooManyAuxCalls
	}
	ctx, cancel := context.WithCancel(ctx)
	timer, forget := time.AfterFunc(timeout, cancel), context.AfterFunc(s.stopping, cancel)
	context.AfterFunc(ctx, func() {
		timer.Stop()
		forget()
		c.auxCalls.Add(-1)
	})
	return context.WithValue(ctx, timeoutTimerKey{}, timer), nil
}
