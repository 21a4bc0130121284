package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(publishedDir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// measured is a standard run in a directory with a copy of the real page. Its
// figures are made up: Redis takes twice the CPU time of stint, and CHECK four times.
func measured(t *testing.T) *benchRun {
	t.Chdir("..")
	page := read(t, pageName)
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir(publishedDir, 0o755), os.WriteFile(filepath.Join(publishedDir, pageName), []byte(page), 0o644)); err != nil {
		t.Fatal(err)
	}
	o, err := parseOptions(nil)
	if err != nil {
		t.Fatal(err)
	}
	r := &benchRun{options: o, peer: peer{name: "Redis"}, report: report{setup: "- today\n- an abacus\n", title: "a <b> & c"}}
	for _, p := range r.planPeerComparison(program{}) {
		p.finished = true
		p.commands = []string{commandLine(r.peer.newDeployment("", 1).args(0, shownAddrs))}
		for _, row := range p.rows {
			cpu := 1.0
			if strings.Contains(row, "Redis") {
				cpu = 2
			} else if strings.Contains(row, "CHECK") {
				cpu = 4
			}
			p.add(row, rateColumn, 1000/cpu)
			p.add(row, cpuColumn, cpu)
		}
	}
	r.report.getOrAddTable("failover").add(stintCluster, killedColumn, 32.4)
	return r
}

func TestPublishRewritesTheMarkedPartsAndTheCharts(t *testing.T) {
	r := measured(t)
	old := read(t, pageName)
	if err := r.report.publish(publishedDir); err != nil {
		t.Fatal(err)
	}
	page := read(t, pageName)
	for _, want := range []string{"- an abacus", "| Redis everysec, INCR -P 16 | 500 | 2.00 | 0.50 |", "| CHECK of 2 -P 16 | 250 | 4.00 | 4.00 | <!-- end: check-cost",
		"| 32 (max 32) |", "| stint THROTTLE -P 16 | 1k | 1.00 |", "| one node | `INCR`, no persistence | 0.50 |", "`appendfsync always` | – |"} {
		if !strings.Contains(strings.Join(strings.Fields(page), " "), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if lines, err := os.ReadFile(commandsDir + "/durability.txt"); err != nil || !strings.Contains(string(lines), "--port 7001 --save ''") {
		t.Errorf("command lines: %s, %v", lines, err)
	}
	if strings.Contains(page, "INCREX -P") {
		t.Error("the page has rows for a command that the peer lacks")
	}
	if strings.Contains(page, "-c 1 -P 1") {
		t.Error("the page has unpublished rows")
	}
	r.report.only, r.report.setup = []string{"memory"}, "- tomorrow\n- an abacus\n"
	if !r.report.canUpdatePublishedPage() {
		t.Error("a table of the same machine cannot be added")
	}
	if again, err := r.report.renderPage(); err != nil || again != page || !strings.HasSuffix(page, old[strings.LastIndex(old, "<!-- end: "):]) {
		t.Errorf("more than the marked parts changed (%v)", err)
	}
	var svg struct {
		Title string `xml:"title"`
		Bars  []struct {
			Width float64 `xml:"width,attr"`
		} `xml:"g>rect"`
	}
	if err := xml.Unmarshal([]byte(read(t, "benchmarks.svg")), &svg); err != nil || svg.Title != r.report.title {
		t.Errorf("title %q, %v", svg.Title, err)
	}
	const bars = "{216} {108} {108} {108} {216} {108} {216} {216} {216} {108}"
	if got := fmt.Sprint(svg.Bars); got != "["+bars+" "+bars+"]" {
		t.Errorf("the bars are not in proportion: %s", got)
	}
	if failover := read(t, "failover.svg"); !strings.Contains(failover, "none for 32 ms") || strings.Contains(failover, `width="-`) {
		t.Error(failover)
	}
	if err := os.WriteFile(filepath.Join(publishedDir, pageName), []byte(strings.Replace(page, "<!-- end: memory -->", "", 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.report.publish(publishedDir); !strings.Contains(fmt.Sprint(err), "end: memory") {
		t.Errorf("a page without a marker: %v", err)
	}
}

func TestOnlyAStandardRunIsPublished(t *testing.T) {
	t.Chdir("..")
	for args, want := range map[string]string{
		"": publishedDir, "-peer x": publishedDir, "-short -out x": "x", "-only failover,memory": publishedDir,
		"-short": "", "-only flood": "", "-only failover,zset": "", "-only results:.*INCR": "", "-only failover -short": "", "-rounds 1": "", "-d 1s": "", "-ref main": "", "-new main": "", "-flags x": "",
	} {
		if o, err := parseOptions(strings.Fields(args)); err != nil || o.out != want {
			t.Errorf("%q writes to %q, %v", args, o.out, err)
		}
	}
	for _, args := range []string{"-short -out ./docs/", "-only INCR -out x", "-ref main -out x", "-d 5ms", "-rounds -1", "-only ("} {
		if _, err := parseOptions(strings.Fields(args)); err == nil {
			t.Errorf("%q was accepted", args)
		}
	}
}

func TestFinishedTablesOutliveAFailureOrAnInterruption(t *testing.T) {
	for end, want := range map[string][]string{
		"interrupted": {"cluster"},
		"failed":      {"cluster", "memory"},
		"complete":    {"cluster", "durability", "memory"},
	} {
		t.Run(end, func(t *testing.T) {
			r := measured(t)
			r.report.tables = nil
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			measure := func(_ context.Context, _ *benchRun, to *table, s subject) error {
				to.add(s.name, rateColumn, 1)
				if to.name == "durability" && end == "failed" {
					return errors.New(end)
				}
				if to.name == "durability" && end == "interrupted" {
					cancel()
				}
				return nil
			}
			var parts []tablePlan
			for _, name := range []string{"cluster", "durability", "memory"} {
				parts = append(parts, r.planStepPerSubject(name, 1, measure, subject{name: "row of " + name}))
			}
			if err := r.measureAndPublish(ctx, parts); (err == nil) != (end == "complete") {
				t.Errorf("error: %v", err)
			}
			page := read(t, pageName)
			for _, name := range publishedNames {
				written := strings.Contains(page, "| row of "+name)
				markedMissing := strings.Contains(page, name+" -->\n\n"+notMeasured)
				if written != slices.Contains(want, name) || written == markedMissing {
					t.Errorf("%s: written: %v, marked as missing: %v", name, written, markedMissing)
				}
			}
		})
	}
}

func TestAPartRewritesOnlyItself(t *testing.T) {
	for _, name := range publishedNames {
		t.Run(name, func(t *testing.T) {
			r := measured(t)
			r.options, _ = parseOptions([]string{"-only", name})
			for _, p := range (&benchRun{options: r.options}).planPeerComparison(program{}) {
				if (len(p.steps) > 0) != (p.name == name) {
					t.Errorf("%s has %d steps", p.name, len(p.steps))
				}
			}
			old := strings.Split(read(t, pageName), "<!-- ")
			r.report.only = r.tables
			if r.report.canUpdatePublishedPage() {
				t.Error("published from another machine")
			}
			if err := r.report.publish(publishedDir); err != nil {
				t.Fatal(err)
			}
			for i, text := range strings.Split(read(t, pageName), "<!-- ") {
				marker, _, _ := strings.Cut(text, " -->")
				table, marked := strings.CutPrefix(marker, "make bench: ")
				own := marked && table == name
				if own != (text != old[i]) && table != "headline" {
					t.Errorf("rewritten: %v: %.100s", !own, text)
				}
			}
			charts, _ := filepath.Glob(filepath.Join(publishedDir, "*.svg"))
			if want := map[string]string{"durability": "docs/benchmarks.svg", "failover": "docs/failover.svg"}[name]; strings.Join(charts, " ") != want {
				t.Errorf("charts: %v", charts)
			}
		})
	}
}

func TestFlagsChooseTheTables(t *testing.T) {
	for args, want := range map[string][]string{
		"":                                       publishedNames,
		"-only " + strings.Join(extraNames, ","): extraNames,
		"-ref main":                              {"results", tlsTable, "cloud", ceilingTable, twoLimitsTable, "durability", "failover", "commands", "limiters", checkCostTable, instructionsTable, "zset", "memory", patternsTable, "start", "engine"},
		"-ref main -only instructions":           {instructionsTable},
	} {
		o, err := parseOptions(strings.Fields(args))
		if err != nil {
			t.Fatal(err)
		}
		r := &benchRun{options: o}
		var parts []tablePlan
		if o.ref == "" {
			parts = r.planPeerComparison(program{})
		} else {
			parts = r.planCommitComparison(program{name: o.ref}, program{name: "here"})
		}
		var got []string
		for _, p := range parts {
			if len(p.steps) > 0 {
				got = append(got, p.name)
			}
		}
		if !slices.Equal(got, want) || r.needsInstructionCounts() != (o.ref != "") {
			t.Errorf("%q measures %v, and needs valgrind: %v", args, got, r.needsInstructionCounts())
		}
	}
}

func TestTheReadmeNamesEveryTableOnRequest(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range extraNames {
		if !strings.Contains(string(readme), "`"+name+"`") {
			t.Errorf("README.md does not name %s", name)
		}
	}
}

func TestEveryPublishedTableIsMeasured(t *testing.T) {
	t.Chdir("..")
	parts := regexp.MustCompile(`(?s)<!-- make bench: (\S+) -->(.*?)<!-- end`).FindAllStringSubmatch(read(t, pageName), -1)
	if want := 2 + len(publishedNames); len(parts) != want {
		t.Errorf("the page has %d parts, want %d", len(parts), want)
	}
	for _, m := range parts {
		if (m[1] == "setup" && strings.Contains(m[2], "-dirty")) || (m[1] != "setup" && !strings.Contains(m[2], "\n| ")) {
			t.Errorf("%s: %s", m[1], m[2])
		}
	}
}

func TestThePageAndTheReadmeLeadWithTheTablesFigures(t *testing.T) {
	t.Chdir("..")
	page := read(t, pageName)
	want := renderHeadline(page)
	if strings.Contains(want, "–") || !strings.Contains(page, want) || !strings.Contains(read(t, "../README.md"), want) {
		t.Errorf("the page and README.md must have this table, with five figures:\n%s", want)
	}
}

func TestGoBenchmarksBecomeRows(t *testing.T) {
	rows, columns := new(report).getOrAddTable("x"), map[string]string{"ns/op": "seconds", "peak-MiB": "MiB"}
	if err := rows.addGoBenchmarkOutput("goos: linux\nBenchmarkExport/one_node-2 \t 1 \t 4900000000 ns/op \t 33.5 peak-MiB \t 7 B/op\nPASS\n", "Export", columns); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(strings.Fields(rows.renderMarkdown()), " "); !strings.HasSuffix(got, "| one node | 4.90 | 33.5 |") {
		t.Error(got)
	}
	if rows.addGoBenchmarkOutput("PASS\n", "Export", columns) == nil {
		t.Error("a benchmark that has not run passes")
	}
}

func TestRoundsAlternate(t *testing.T) {
	p, order := tablePlan{table: &table{}}, ""
	for _, name := range []string{"a", "b"} {
		p.steps = append(p.steps, step{measure: func(context.Context) error {
			order += fmt.Sprint(name, p.round)
			return nil
		}})
	}
	if err := p.runRounds(t.Context(), 3); err != nil || order != "a0b0b1a1a2b2" {
		t.Errorf("%s, %v", order, err)
	}
}
