package embedded

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"strconv"

	"github.com/stint-dev/stint/server/resp"
)

// countGrants implements control.Options.CountGrants. It runs POLICY GRANTS instead of reading the keyspace,
// because only the router reaches all shards.
func (s *Server) countGrants(ctx context.Context, policy string) (int64, error) {
	calls := s.directCaller.Load()
	if calls == nil {
		return 0, errors.New("the leader is starting")
	}
	raw, err := calls.Exec(ctx, nil, []byte("POLICY"), []byte("GRANTS"), []byte(policy))
	if err != nil {
		return 0, err
	}
	reply, err := resp.Read(bufio.NewReader(bytes.NewReader(raw)))
	if err != nil {
		return 0, err
	}
	if reply.Kind == '-' {
		return 0, errors.New(reply.Text)
	}
	return strconv.ParseInt(reply.Text, 10, 64)
}
