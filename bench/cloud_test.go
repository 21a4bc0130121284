package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestEveryHopInTheCloudPassesTheProxy(t *testing.T) {
	nodes, replicated := program{binary: "/bin/stint"}.newDeployment("strict", 3).withCloudLatency(), peer{server: "/bin/redis-server"}.newDeployment("always", 3).withCloudLatency()
	on := server{deployment: nodes, addrs: shownAddrs, nodes: []*process{{addr: shownAddrs[2]}, {}, {}}}
	for got, want := range map[string][]string{
		commandLine(nodes.proxyCommand(shownAddrs)): {"proxy :7007 :7001 :7008 :7002 :7009 :7003 :7010 :7004 :7011 :7005 :7012 :7006"},
		commandLine(nodes.args(1, shownAddrs)):      {"delay_enter=2000 stint ", "--raft-addr :7005", "--raft-advertise :7011", "--join :7010,:7011,:7012"},
		commandLine(replicated.args(1, shownAddrs)): {"delay_enter=2000 redis-server ", "--replicaof 127.0.0.1 7007"},
		on.leaderAddr(): {":7009"},
	} {
		for _, part := range want {
			if !strings.Contains(strings.ReplaceAll(got, "127.0.0.1:", ":"), part) {
				t.Errorf("%q lacks %q", got, part)
			}
		}
	}
}

func TestOnlyTheCloudProfileNeedsStrace(t *testing.T) {
	for only, want := range map[string]bool{"": false, "cloud": true, "denials:.*stale": true, "results,cluster,memory,shards": false} {
		o, err := parseOptions([]string{"-only", only})
		if got := (&benchRun{options: o}).needsCloudProfile(); err != nil || got != want {
			t.Errorf("-only %q: %v, %v", only, got, err)
		}
	}
	t.Setenv("PATH", t.TempDir())
	if err := new(benchRun).prepareCloud(t.Context()); !strings.Contains(fmt.Sprint(err), "strace: install it") {
		t.Error(err)
	}
}

func TestDenialsAreComparedWithTheDefaultOnTheSamePath(t *testing.T) {
	o, _ := parseOptions(nil)
	p := (&benchRun{options: o}).planDenials(program{})
	const stale = "stint " + staleFlag
	for row, ms := range map[string]float64{"stint": 10, stale: 1, "stint" + noProxySuffix: 8, stale + noProxySuffix: 0.2} {
		p.add(row, p50Column, ms)
		p.add(row, peakColumn, 100/ms)
	}
	for _, want := range []string{"| " + stale + " | 1.00 | 100 | 0.10 | 10.0 |", "| " + stale + noProxySuffix + " | 0.20 | 500 | 0.025 | 40.0 |"} {
		if !strings.Contains(strings.Join(strings.Fields(p.renderMarkdown()), " "), want) {
			t.Errorf("%s\nlacks %q", p.renderMarkdown(), want)
		}
	}
}
