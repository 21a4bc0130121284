package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// The directory and file name of the published page, relative to the repository's root.
const publishedDir, pageName = "docs", "benchmarks.md"

var (
	// publishedNames lists the tables of the published page. The page has a marked section for each, and one for
	// "setup" and "headline".
	publishedNames = []string{"durability", scaleTable, "cluster", clusterCostTable, "failover", "memory", checkCostTable, "gateways", "middleware"}
	// unpublishedRows matches the rows of those tables that only a printed run measures.
	unpublishedRows = regexp.MustCompile(`^durability: .* always, Lua|^scale: (scrape|50 INFOs|TLS)|^cluster: .*(Lua| -c 1 )`)
	// extraNames lists the tables that must be requested with -only. They are printed but not published.
	extraNames = []string{"results", tlsTable, "cloud", ceilingTable, twoLimitsTable, patternsTable,
		"commands", "limiters", "zset", loopsTable, "flood", pollsTable, "denials", snapshotTable, "shards", "limitall", "move", historyTable,
		"receipt-memory", "export", "embedded", "loan", "hot-key", "borrowers", "clients"}
	// commitNames lists the tables that exist only with -ref.
	commitNames = []string{"start", "engine", instructionsTable}
)

// commandsDir has a file with the command lines of each published table.
const commandsDir = "bench/commands"

// notMeasured is published in place of a table whose measurement failed or did not finish.
const notMeasured = "Not measured."

// report is the result of a run.
type report struct {
	setup          string // hardware and versions, in Markdown
	title, caption string // text for the results chart
	tables         []*table
	only           []string // names of the selected tables; nil means all
}

// includesTable reports whether this run updates the named section of the page.
func (r *report) includesTable(name string) bool {
	return r.only == nil || slices.Contains(r.only, name)
}

// canUpdatePublishedPage reports whether the run may write to the published page. A partial run must match the
// commit and machine of the page's other tables.
func (r *report) canUpdatePublishedPage() bool {
	page, _ := os.ReadFile(filepath.Join(publishedDir, pageName))
	_, undated, _ := strings.Cut(r.setup, "\n")
	return r.only == nil || strings.Contains(string(page), undated)
}

// getOrAddTable returns the table of that name, which it creates if necessary.
func (r *report) getOrAddTable(name string) *table {
	for _, t := range r.tables {
		if t.name == name {
			return t
		}
	}
	t := &table{name: name, values: map[cell]map[int]float64{}}
	r.tables = append(r.tables, t)
	return t
}

// renderText formats the report for a terminal.
func (r *report) renderText() string {
	text := r.setup + "\nCells are the median of the rounds (quartiles). Ratios are taken round by round.\n"
	for _, t := range r.tables {
		if body := t.renderMarkdown(); body != "" {
			text += "\n## " + t.name + "\n\n"
			if len(t.commands) > 0 {
				text += "    " + strings.Join(t.commands, "\n    ") + "\n\n"
			}
			text += body
		}
	}
	return text
}

// renderPage returns the published page, with this run's results in its marked sections.
func (r *report) renderPage() (string, error) {
	path := filepath.Join(publishedDir, pageName)
	old, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%w: run this in the repository's root", err)
	}
	parts := map[string]string{"setup": r.setup}
	for _, name := range publishedNames {
		t := r.getOrAddTable(name)
		parts[name] = t.renderForPage()
		if !t.finished {
			parts[name] = notMeasured + " Run `make bench ARGS='-only " + name + "'`.\n"
		}
	}
	page := string(old)
	for name, text := range parts {
		next, err := replaceMarkedSection(page, name, text)
		if err != nil {
			return "", err
		}
		if r.includesTable(name) {
			page = next
		}
	}
	return replaceMarkedSection(page, "headline", renderHeadline(page))
}

func beginMarker(name string) string { return "<!-- make bench: " + name + " -->" }
func endMarker(name string) string   { return "<!-- end: " + name + " -->" }

// replaceMarkedSection replaces the text between the named section's begin and end markers.
func replaceMarkedSection(page, name, text string) (string, error) {
	begin, end := beginMarker(name), endMarker(name)
	head, rest, _ := strings.Cut(page, begin)
	_, tail, ok := strings.Cut(rest, end)
	if !ok {
		return "", fmt.Errorf("%s has no section between the markers %s and %s", filepath.Join(publishedDir, pageName), begin, end)
	}
	return head + begin + "\n\n" + text + "\n" + end + tail, nil
}

// publish writes the page to dir. It also writes the charts and command lines of the measured tables.
func (r *report) publish(dir string) error {
	page, err := r.renderPage()
	if err != nil {
		return err
	}
	commands := filepath.Join(dir, "commands")
	if dir == publishedDir {
		commands = commandsDir
	}
	if err := os.MkdirAll(commands, 0o755); err != nil {
		return err
	}
	files := map[string]string{filepath.Join(dir, pageName): page}
	measured := func(name string) bool { return r.includesTable(name) && r.getOrAddTable(name).finished }
	if measured("durability") {
		files[filepath.Join(dir, "benchmarks.svg")] = renderResultsChart(r.getOrAddTable("durability"), r.title, r.caption)
	}
	if measured("failover") {
		files[filepath.Join(dir, "failover.svg")] = renderFailoverChart(r.getOrAddTable("failover").series(stintCluster, killedColumn).median())
	}
	for _, name := range publishedNames {
		if lines := r.getOrAddTable(name).commands; measured(name) && len(lines) > 0 {
			files[filepath.Join(commands, name+".txt")] = strings.Join(lines, "\n") + "\n"
		}
	}
	// Write all temporary files before renaming any, so that a full disk leaves the old files intact.
	for path, text := range files {
		defer os.Remove(path + ".new")
		if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
			return err
		}
	}
	for path := range files {
		if err := os.Rename(path+".new", path); err != nil {
			return err
		}
	}
	return nil
}

// recordEnvironment records the date, hardware, versions and load parameters in the report.
func (r *benchRun) recordEnvironment() {
	cpu, _ := os.ReadFile("/proc/cpuinfo")
	memory, _ := os.ReadFile("/proc/meminfo")
	commit := commandOutput("git", "describe", "--always")
	if commandOutput("git", "status", "--porcelain", "--", ".", ":!docs", ":!*.md", ":!"+commandsDir) != "" {
		commit += "-dirty"
	}
	if r.newer != "" {
		commit = commandOutput("git", "describe", "--always", r.newer)
	}
	setup := fmt.Sprintf("- Date: %s\n- Hardware: %s, %d cores, %.0f GiB, %s, data on %s\n- Versions: stint %s (%s, PGO)",
		time.Now().UTC().Format(time.DateOnly), textField(string(cpu), "model name"), runtime.NumCPU(), numericField(string(memory), "MemTotal")/(1<<20),
		commandOutput("uname", "-srm"), strings.TrimPrefix(commandOutput("df", "--output=fstype", r.dir), "Type\n"), commit, runtime.Version())
	if r.ref == "" {
		peer := r.peer.name + " " + r.peer.version
		tool, _, _ := strings.Cut(commandOutput(r.peer.benchmark, "--version"), " (")
		setup += ", " + peer + ", " + tool
		if !r.peer.increx {
			setup += "\n- " + peer + " has no `INCREX`, so those rows are left out"
		}
		r.report.title = "stint and " + peer + ", one node"
		r.report.caption = fmt.Sprintf("%s, %d connections, %s keys, %d shared cores.", filepath.Base(r.peer.benchmark), conns, formatNumber(manyKeys), runtime.NumCPU())
	}
	r.report.setup = setup + "\n"
}

// commandOutput returns a command's trimmed standard output, or "" if the command cannot be run.
func commandOutput(name string, args ...string) string {
	text, _ := exec.Command(name, args...).Output()
	return strings.TrimSpace(string(text))
}
