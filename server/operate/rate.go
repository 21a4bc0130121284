package operate

import (
	"context"
	"math"

	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/resp"
)

// rateWindow is how many minutes of steady traffic an estimate of TOP amounts to.
type rateWindow float64

const (
	// fullWindow is the integral of a decay with a half-life of one minute.
	fullWindow rateWindow = 1 / math.Ln2
	// minUptimeSeconds keeps the first few requests after a start from being extrapolated to a flood.
	minUptimeSeconds = 10
)

// perMinute converts an estimate of TOP, or its bound, to a rate.
func (w rateWindow) perMinute(estimate resp.Reply) int64 {
	return int64(math.Round(float64(integer(estimate)) / float64(w)))
}

// readRateWindow shortens the window of a single server by the time before its start. In a cluster, a node's uptime
// does not tell for how long the other nodes have counted, so the window stays full.
func readRateWindow(ctx context.Context, s Server) (rateWindow, error) {
	info, err := readInfo(ctx, s)
	if err != nil {
		return 0, err
	}
	clustered := info.Number("raft_nodes") > 1 || len(info.Shards()) > 1
	if clustered || info["uptime_in_seconds"] == "" {
		return fullWindow, nil
	}
	seconds := max(float64(info.Number("uptime_in_seconds"))+0.5, minUptimeSeconds) // INFO rounds down
	return fullWindow * rateWindow(1-math.Exp2(-seconds/60)), nil
}

// readInfo returns the server's uptime and topology, or no fields if the user may not run INFO.
func readInfo(ctx context.Context, s Server) (health.Info, error) {
	if node, local := s.(Node); local { // the admin UI polls, and would fill the ACL log for such a user
		return health.Parse(node.Server.Info([][]byte{[]byte("server"), []byte("cluster")})), nil
	}
	replies, err := askOptional(ctx, s, []string{"INFO", "server", "cluster"})
	if err != nil {
		return nil, err
	}
	return health.Parse(replies[0].Text), nil
}
