package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const patternsTable = "patterns"

// patternCase is a row of the table "patterns": HTTP checks against allowingRule and rules that do not match.
type patternCase struct {
	name       string
	rules      int
	match      string // a format, with %s for a word that differs for each rule
	uri, agent string
}

const (
	templateMatch = "{path: '/v1/orgs/{org}/%s/{id}'}"
	agentMatch    = "{header: {User-Agent: '*%sbot*'}}"
	usualURI      = "/v1/orgs/acme/invoices/1234567?page=2"
	usualAgent    = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0.0.0 Safari/537.36"
	longText      = 4000 // bytes
)

// usualPatterns begins with the baseline of the ratios.
var usualPatterns = []patternCase{
	{"one rule", 0, "", usualURI, usualAgent},
	{"100 path templates", 100, templateMatch, usualURI, usualAgent},
	{"100 header wildcards", 100, agentMatch, usualURI, usualAgent},
}

// extremePatterns returns the cases that only a comparison of commits measures.
func extremePatterns() []patternCase {
	var words string
	for i := range 100 {
		words += "/" + patternWord(i)
	}
	fill := func(text string) string { return strings.Repeat(text, longText)[:longText] }
	return []patternCase{
		{"999 path templates", 999, templateMatch, usualURI, usualAgent},
		{"100 header wildcards, long header", 100, agentMatch, usualURI, fill(usualAgent)},
		{"100 paths with **, long path", 100, "{path: '/v1/**/%s'}", "/v1" + fill(words) + "/x", usualAgent},
	}
}

// patternWord returns a different word for each i below 1,000.
func patternWord(i int) string {
	syllables := strings.Fields("or in sa me ch ap li wi ge to")
	return syllables[i%10] + syllables[i/10%10] + syllables[i/100] + "s"
}

// planPatterns plans the table of what the patterns of rules add to the CPU time of an HTTP check.
func (r *benchRun) planPatterns(cases []patternCase, programs ...program) tablePlan {
	plan := tablePlan{table: r.report.getOrAddTable(patternsTable), rounds: 7}
	for _, p := range programs {
		prefix := ""
		if len(programs) > 1 {
			prefix = p.name + ", "
		}
		column := prefix + cpuColumn
		for _, c := range cases {
			if !r.isRowSelected(plan.name, c.name) {
				continue
			}
			plan.steps = append(plan.steps, step{prefix + c.name, p.optional, func(ctx context.Context) error {
				cpu, err := r.measurePatterns(ctx, p, c)
				if err == nil {
					plan.add(c.name, column, cpu)
				}
				return err
			}})
			plan.ratios = append(plan.ratios, ratio{at: cell{c.name, prefix + "÷ one rule"}, of: cell{c.name, column}, to: cell{cases[0].name, column}})
		}
	}
	return plan
}

// measurePatterns returns the CPU time of a check in µs, on a fresh server.
func (r *benchRun) measurePatterns(ctx context.Context, p program, c patternCase) (cpu float64, err error) {
	rules := "rules:\n" + allowingRule
	for i := range c.rules {
		rules += fmt.Sprintf("- {name: r%d, match: "+c.match+", limit: token-bucket 10 10/s}\n", i, patternWord(i))
	}
	file := filepath.Join(r.dir, "patterns.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		return 0, err
	}
	checks := allowedChecks
	checks.request = strings.NewReplacer(nginxURI, c.uri, nginxAgent, c.agent).Replace(checks.request)
	err = r.withServers(ctx, p.newDeployment("none", 1, "--rules", file).withPort("--http-addr"), func(on *server) error {
		stack := gatewayStack{stint: on, addr: on.nodes[0].flagValue("--http-addr")}
		if _, err := checks.send(ctx, stack.addr, r.duration); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		cpu, err = stack.measureRequestCPU(ctx, checks, r.flushCycle())
		return err
	})
	return cpu, err
}
