package check

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/rules"
)

// File kinds. Each known kind is named after the server option that takes such a file.
const (
	kindConfig   = "config"
	kindPolicies = "policies"
	kindRules    = "rules"
	kindEnvoy    = "envoy-rules"
	kindUsers    = "aclfile"
	kindUnknown  = "unknown"
)

// checkedFile is what `stint check` has found in a file or directory.
type checkedFile struct {
	Path       string         `json:"path"`
	Kind       string         `json:"kind"`
	Count      int            `json:"count"` // number of policies or rules
	Errors     []string       `json:"errors"`
	Warnings   []checkWarning `json:"warnings"`
	Unverified []string       `json:"unverified_policies,omitempty"` // policies that the rules refer to, if no policies file is given
	Missing    []string       `json:"missing_secrets,omitempty"`     // paths that --allow-missing-secrets has skipped

	document *rules.Parsed // nil for other kinds than policies and rules, and after an error
	policies *rules.Policies
	requests *rules.Live[[]rules.Request]
	envoy    *rules.Live[*rules.Envoy]
}

type checkWarning struct {
	File   string `json:"file"`
	Line   int    `json:"line,omitempty"`
	Column int    `json:"column,omitempty"`
	Text   string `json:"text"`
}

func (f *checkedFile) addError(err error) {
	if err != nil {
		f.Errors = append(f.Errors, strings.Split(err.Error(), "\n")...)
	}
}

func (f *checkedFile) addWarnings(all ...rules.Warning) {
	for _, w := range all {
		f.Warnings = append(f.Warnings, checkWarning(w))
	}
}

// reportDefects turns the file's defects from warnings into errors. Without a server, every rule counts as new.
func (f *checkedFile) reportDefects(find rules.PolicyFinder) {
	if f.document == nil {
		return
	}
	reported := map[checkWarning]bool{}
	for _, d := range f.document.Defects(find) {
		if !reported[checkWarning(d.Warning)] {
			reported[checkWarning(d.Warning)] = true
			f.Errors = append(f.Errors, d.String())
		}
	}
	f.Warnings = slices.DeleteFunc(f.Warnings, func(w checkWarning) bool { return reported[w] })
}

// addFile adds a file to the report, unless it is already there.
func (r *checkReport) addFile(kind, path string, err error) {
	same := func(f *checkedFile) bool { return f.Kind == kind && filepath.Clean(f.Path) == filepath.Clean(path) }
	if (path != "" || err != nil) && !slices.ContainsFunc(r.Files, same) {
		f := &checkedFile{Path: path, Kind: kind, Errors: []string{}, Warnings: []checkWarning{}}
		f.addError(err)
		r.Files = append(r.Files, f)
	}
}

// allFilesValid reports whether all files have loaded.
func (r *checkReport) allFilesValid() bool {
	return !slices.ContainsFunc(r.Files, func(f *checkedFile) bool { return len(f.Errors) > 0 })
}

// loadFiles reads all files as the server does.
func (c *checkCommand) loadFiles(p *cli.Process, r *checkReport) {
	named := func(by embedded.Config) {
		r.addFile(kindPolicies, cmp.Or(c.Policies, by.PoliciesFile), nil)
		r.addFile(kindRules, cmp.Or(c.Rules, by.RulesFile), nil)
		r.addFile(kindEnvoy, cmp.Or(c.EnvoyRules, by.EnvoyRulesPath), nil)
		if _, err := input.ParseProxies(by.TrustedProxies); c.TrustedProxies == nil && err == nil { // the config loader has already reported err
			c.TrustedProxies = by.TrustedProxies
		}
		if c.ForwardedHeader == "" && strings.EqualFold(by.ForwardedHeader, "forwarded") {
			c.ForwardedHeader = by.ForwardedHeader
		}
	}
	r.addFile(kindConfig, c.Config, nil)
	named(embedded.Config{})
	for _, path := range c.Files {
		kind, err := detectFileKind(path, c.program.ConfigKeys())
		r.addFile(kind, path, err)
	}
	quiet := slog.New(slog.DiscardHandler)
	for i := 0; i < len(r.Files); i++ { // loading a config file appends to r.Files
		var err error
		switch f := r.Files[i]; f.Kind {
		case kindConfig:
			named(f.loadConfig(p, c.loader, c.AllowMissingSecrets))
		case kindUsers:
			if err = (embedded.Config{ACLFile: f.Path, Durability: embedded.DurabilityNone, Logger: quiet, Standalone: &embedded.Standalone{}}).Validate(); err != nil {
				err = errors.New(strings.TrimPrefix(err.Error(), "--aclfile: "))
			}
		case kindPolicies:
			var source *rules.Source
			source, err = rules.Open(f.Path, true, quiet)
			if err == nil {
				f.document = source.Loaded()
				f.policies = f.document.Policies
				f.Count = len(f.policies.All)
				f.addWarnings(f.policies.Warnings...)
			}
		case kindRules:
			f.requests, err = rules.OpenRequests(f.Path, quiet)
			if err == nil {
				f.document = f.requests.Loaded()
				f.Count = len(f.requests.Origins())
				f.addWarnings(f.requests.Warnings()...)
			}
		case kindEnvoy:
			f.envoy, err = rules.OpenEnvoy(f.Path, quiet)
			if err == nil {
				f.document = f.envoy.Loaded()
				f.Count = len(f.envoy.Origins())
				f.addWarnings(f.envoy.Warnings()...)
			}
		}
		r.Files[i].addError(err)
	}
}

// loadConfig checks the options, and the secrets and certificates that they name.
func (f *checkedFile) loadConfig(p *cli.Process, load Loader, allowMissing bool) embedded.Config {
	log := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey {
			f.addWarnings(rules.Warning{File: f.Path, Text: a.Value.String()})
		}
		return a
	}}))
	var missing func(path string)
	if allowMissing {
		missing = func(path string) { f.Missing = append(f.Missing, path) }
	}
	c, err := load(p, f.Path, log, missing)
	f.addError(err)
	return c
}

// checkPolicyReferences checks the policies that rules refer to. Without a policies file, it only lists the names
// as unverified, because the policies may be created with POLICY SET.
func (r *checkReport) checkPolicyReferences() {
	r.policies = map[string]*policy.Policy{}
	given := false
	for _, f := range r.Files {
		if f.policies != nil {
			given = true
			for i := range f.policies.All {
				r.policies[f.policies.All[i].Name] = &f.policies.All[i]
			}
		}
	}
	for _, f := range r.Files {
		find := func(name string) *policy.Policy {
			if given {
				return r.policies[name]
			}
			f.Unverified = append(f.Unverified, name)
			return &policy.Policy{}
		}
		if f.requests != nil {
			f.addWarnings(f.requests.PolicyWarnings(find)...)
		}
		if f.envoy != nil {
			f.addWarnings(f.envoy.PolicyWarnings(find)...)
		}
		slices.Sort(f.Unverified)
		f.Unverified = slices.Compact(f.Unverified)
	}
}

// MaxFile is the maximum size of a policies or rules file, in bytes.
const MaxFile = 4 << 20

// detectFileKind returns the kind of the file or directory at path.
func detectFileKind(path string, configKeys map[string]bool) (string, error) {
	info, err := os.Stat(path)
	var data []byte
	switch {
	case err != nil:
	case info.IsDir():
		return kindEnvoy, nil
	case !info.Mode().IsRegular() || info.Size() > MaxFile:
		return kindUnknown, fmt.Errorf("%s: want a regular file of at most 4 MiB, or a directory", path)
	default:
		data, err = os.ReadFile(path)
	}
	if err != nil {
		return kindUnknown, fmt.Errorf("%s: the file cannot be read: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	text, err := input.Text(path, data)
	if err != nil {
		return kindUnknown, err
	}
	return KindOf(path, text, configKeys)
}

// headSize is how many leading bytes of a large file usually suffice to detect its kind. Parsing the whole file
// would take as long as applying it.
const headSize = 16 << 10

// flowStart matches the first key of a file that is a single YAML flow mapping, such as JSON. KindOf needs it
// because the YAML parser rejects a truncated flow mapping.
var flowStart = regexp.MustCompile(`^\s*\{\s*["']?(?:(rules|policies)["']?\s*:\s*[\[{]|(?:domain|descriptors)["']?\s*:)`)

// KindOf detects the kind of a decoded file from its top-level keys, and returns the name of the option that takes such a
// file. A config file can have the keys rules and policies too, but there their values are paths.
func KindOf(path string, data []byte, configKeys map[string]bool) (kind string, err error) {
	if len(data) > headSize {
		head := data[:bytes.LastIndexByte(data[:headSize], '\n')+1]
		if kind, _ := KindOf(path, head, configKeys); kind == kindPolicies || kind == kindRules || kind == kindEnvoy {
			return kind, nil
		}
		if m := flowStart.FindSubmatch(data[:headSize]); m != nil {
			return cmp.Or(string(m[1]), kindEnvoy), nil
		}
	}
	if advice := cli.Foreign(data); advice != "" {
		return kindUnknown, fmt.Errorf("%s: this looks like %s", path, advice)
	}
	if regexp.MustCompile(`(?m)^user[ \t]+[^\s:]`).Match(data) {
		return kindUsers, nil
	}
	var top map[string]yaml.Node
	if err = yaml.Unmarshal(data, &top); err != nil || len(top) == 0 { // guess the kind, so that the parser for that kind can report a better error
		top = map[string]yaml.Node{}
		for _, m := range regexp.MustCompile(`(?m)^(?:(domain):|(rules|policies): *[#\[{\r\n])`).FindAllStringSubmatch(string(data), 1) {
			top[m[1]+m[2]] = yaml.Node{Kind: yaml.MappingNode}
		}
	}
	for _, kind := range []string{kindPolicies, kindRules} {
		if top[kind].Kind != 0 && top[kind].Value == "" {
			return kind, nil
		}
	}
	if top["domain"].Kind != 0 || top["descriptors"].Kind != 0 {
		return kindEnvoy, nil
	}
	for name := range configKeys {
		if err != nil || top[name].Kind != 0 {
			return kindConfig, nil
		}
	}
	return kindUnknown, fmt.Errorf("%s: unknown kind of file: want the key policies, rules or domain, or options of the server", path)
}
