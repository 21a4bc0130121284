package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// planStartup plans the table that compares the startup time of two builds, with the largest configuration.
func (r *benchRun) planStartup(p, old program) tablePlan {
	start := tablePlan{table: r.report.getOrAddTable("start"), rounds: 3}
	for _, each := range []program{p, old} {
		if r.isRowSelected(start.name, each.name) {
			start.steps = append(start.steps, step{each.name, each.optional, func(ctx context.Context) error {
				defer start.addRatioColumn(r.ratioLabel, p.name, old.name)
				return measureStart(ctx, r, start.table, each)
			}})
		}
	}
	return start
}

// measureStart measures the time from starting a node to its first decision, with 9,990 policies and 1,000 rules
// with inline limits. It measures a first start in an empty directory, and then a restart. The CPU time includes
// the shutdown.
func measureStart(ctx context.Context, r *benchRun, t *table, p program) error {
	dir, err := os.MkdirTemp(r.dir, "start-")
	if err != nil {
		return err
	}
	if err := writeConfiguration(dir, 9990, 1000); err != nil {
		return err
	}
	addrs, err := freeAddresses(2)
	if err != nil {
		return err
	}
	args := p.newDeployment("interval", 1, "--policies", "policies.yaml", "--rules", "rules.yaml", "--http-addr", addrs[1]).args(0, addrs)
	for _, row := range []string{"first start", "restart"} {
		begin := time.Now()
		node, err := startAndAwaitReady(ctx, dir, addrs[0], args, func(node *process) error {
			_, err := node.sendCommand("LIMIT", "tenant-9989", "alice")
			return err
		})
		if err != nil {
			return err
		}
		t.add(row+", ms", p.name, 1000*time.Since(begin).Seconds())
		node.signalAndWait(syscall.SIGTERM)
		t.add(row+", CPU ms", p.name, 1000*(node.cmd.ProcessState.UserTime()+node.cmd.ProcessState.SystemTime()).Seconds())
	}
	return nil
}

// writeConfiguration writes policies.yaml and rules.yaml.
func writeConfiguration(dir string, nPolicies, nRules int) error {
	policies, rules := []byte("policies:\n"), []byte("rules:\n")
	for i := range nPolicies {
		policies = fmt.Appendf(policies, "  tenant-%d:\n    token-bucket: {capacity: %d, rate: 100/m}\n", i, 20+i)
	}
	for i := range nRules {
		rules = fmt.Appendf(rules, "- name: route-%d\n  match: {method: POST, path: '/v1/service%[1]d/{id}'}\n  key: header:X-Api-Key\n  limit: sliding-window 100 1m\n", i)
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "policies.yaml"), policies, 0o600), os.WriteFile(filepath.Join(dir, "rules.yaml"), rules, 0o600))
}
