package admin

import (
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// collector reads a node's stats on each Prometheus scrape. It omits the cluster and state file metrics on nodes
// where they do not apply.
type collector struct {
	node     *introspect.Server
	notReady func() string
}

// Describe sends nothing, which makes this an unchecked collector. Collect creates the descriptors.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	m := metrics(ch)
	m.gauge("ready", "1 if /readyz responds with 200.", c.notReady() == "")
	m.collectKeyspaceOrUpstream(c.node)
	m.collectPolicies(c.node)
	m.collectCommands(c.node)
	m.collectConnections(c.node)
	if c.node.Persist != nil {
		m.collectFlushes(c.node.Persist.Info())
	}
	if c.node.Cluster != nil {
		status := c.node.Cluster.Status()
		var shardLabel []string
		if all := c.node.Shards(); all != nil {
			shardLabel = []string{"shard", strconv.Itoa(all.Self)}
			m.collectShards(all, c.node.Router)
		}
		m.collectCluster(&status, shardLabel)
	}
}

// metrics sends metrics to Prometheus. Names are given without the prefix stint_, and labels as alternating names
// and values. A value is a number, a bool, a time.Time (shown as unix seconds) or a time.Duration (in seconds).
type metrics chan<- prometheus.Metric

func (m metrics) gauge(name, help string, value any, labels ...string) {
	m.send(prometheus.GaugeValue, name, help, value, labels)
}

func (m metrics) counter(name, help string, value any, labels ...string) {
	m.send(prometheus.CounterValue, name, help, value, labels)
}

func (m metrics) send(kind prometheus.ValueType, name, help string, value any, labels []string) {
	var names, values []string
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	desc := prometheus.NewDesc("stint_"+name, help, names, nil)
	metric, err := prometheus.NewConstMetric(desc, kind, toFloat64(value), values...)
	if err != nil {
		metric = prometheus.NewInvalidMetric(desc, err)
	}
	m <- metric
}

func toFloat64(value any) float64 {
	switch v := value.(type) {
	case int:
		return float64(v)
	case int64:
		return float64(v)
	case uint64:
		return float64(v)
	case time.Duration:
		return v.Seconds()
	case time.Time:
		if !v.IsZero() {
			return float64(v.UnixMilli()) / 1e3
		}
	case bool:
		if v {
			return 1
		}
	}
	return 0
}
