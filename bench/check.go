package main

import (
	"context"
	"os"
	"path/filepath"
)

// check compares the CPU time of /check with that of net/http alone.
func (r *run) check(p program) part {
	const stint, empty = "stint /check", "empty net/http handler"
	rules := filepath.Join(r.dir, "check-rules.yaml")
	node := p.side("none", 1, "--rules", rules).withHTTP()
	handler := side{nodes: 1, args: func(_ int, addrs []string) []string { return helperCommand("http", addrs[0], addrs[1]) }}
	part := r.each("check", 15, func(ctx context.Context, r *run, t *table, s subject) error {
		if err := os.WriteFile(rules, []byte(httpRules), 0o600); err != nil {
			return err
		}
		return measureCheck(ctx, r, t, s, s.name == stint)
	}, subject{name: stint, side: node}, subject{name: empty, side: handler})
	part.ratios = []ratio{{at: cell{empty, "CPU, stint ÷ row"}, of: cell{stint, cpuColumn}, to: cell{empty, cpuColumn}}}
	return part
}

// withHTTP is a single node with a port for HTTP. It has no use for its Raft address, so it takes that one.
func (s side) withHTTP() side {
	plain := s.args
	s.args = func(i int, addrs []string) []string { return append(plain(i, addrs), "--http-addr", addrs[1]) }
	return s
}

func measureCheck(ctx context.Context, r *run, t *table, s subject, limited bool) error {
	on, err := r.keep(ctx, s, func(on *server) error { return warmUp(ctx, on.addrs[1], limited) })
	if err != nil {
		return err
	}
	cpu, err := on.httpCPU(ctx, on.addrs[1], 3*r.duration/2, limited)
	if err == nil {
		t.add(s.name, cpuColumn, cpu)
	}
	return err
}
