package rules

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/memlimit"
)

// maxPolicies is the largest number of policies in a file.
const maxPolicies = 10_000

// Policies holds a parsed --policies file:
//
//	policies:
//	  api:
//	    token-bucket: {capacity: 20, rate: 100/m}
//	    jitter: 10
//	    ban: {after: 5, within: 1m, for: 10m}
//	    tiers: {free: {}, pro: {capacity: 200, rate: 1000/m}}
//	  jobs:
//	    concurrency: {limit: 3, ttl: 30s}
//	    shadow: true
//	  search: {capacity: 20, rate: 100/m}
//
// A policy has an algorithm with its two parameters. For a token bucket, the parameters alone are enough. A policy
// may also have tiers and the options of POLICY SET.
type Policies struct {
	All []policy.Policy // sorted by name, each with File set

	Lines map[string]int // line of the file where each policy begins

	// Hash is a hex digest that is equal for semantically equivalent files. It ignores comments, order, quotes, and
	// options set to their defaults.
	Hash string

	Warnings []Warning
}

// ReadPolicies reads the policies file at path, which may be at most 4 MiB. A returned error has one problem per
// line, and at most ten lines. Each line begins with path:line:column, or with the path alone if the file cannot be
// read.
func ReadPolicies(path string) (*Policies, error) {
	data, err := readConfigFile(path)
	if err != nil {
		return nil, err
	}
	return ParsePolicies(path, data)
}

// ParsePolicies is like [ReadPolicies], but takes the file's decoded text. path is used in errors.
func ParsePolicies(path string, data []byte) (*Policies, error) {
	all, _, err := decodePolicies(path, data, nil)
	return all, err
}

func decodePolicies(path string, data []byte, budget *memlimit.Budget) (*Policies, *fileParser, error) {
	f := policiesParser{name: path, budget: budget, lines: map[string]int{}}
	if n := f.decodeSingleDocument(data); n != nil {
		f.parseRoot(n)
	}
	if err := f.err(); err != nil {
		return nil, nil, err
	}
	slices.SortFunc(f.all, func(a, b policy.Policy) int { return strings.Compare(a.Name, b.Name) })
	// Hash the POLICY SET args, which are stable across versions, unlike the stored encoding.
	hash := sha256.New()
	for i := range f.all {
		fmt.Fprintf(hash, "%s %s\n", f.all[i].Name, strings.Join(f.all[i].Words(), " "))
	}
	return &Policies{f.all, f.lines, hex.EncodeToString(hash.Sum(nil)), f.warnings}, &f.fileParser, nil
}

// The YAML keys of a policy. Each key is a POLICY SET keyword in lower case, and its values are that keyword's
// args, so package policy can parse them.
var (
	algorithms = keywordNames(policy.Algorithms())
	options    = keywordNames(policy.Options())
)

func keywordNames(keywords []policy.Keyword) (names []string) {
	for _, k := range keywords {
		names = append(names, k.Word)
	}
	return names
}

// parameters maps each keyword to the names of its args. If a keyword has several args, their names are nested YAML
// keys.
var parameters = func() map[string][]string {
	all := map[string][]string{}
	for _, k := range slices.Concat(policy.Algorithms(), policy.Options()) {
		all[k.Word] = k.Params
	}
	return all
}()

// ifEmpty ends the error messages about an empty policies file.
const ifEmpty = "which would omit all its policies: write \"policies: {}\" if that is meant"

var (
	wantAlgorithm = strings.Join(algorithms[:len(algorithms)-1], ", ") + " or " + algorithms[len(algorithms)-1]
	wantKey       = "capacity and rate, an algorithm (" + wantAlgorithm + ") or " + strings.Join(options, ", ") + ", tiers"
)

// policiesParser collects the policies of a file.
type policiesParser struct {
	fileParser
	all   []policy.Policy
	lines map[string]int // the line number of each policy, by name
}

// parseRoot reads the whole document.
func (f *policiesParser) parseRoot(n *yaml.Node) {
	switch {
	case n.Kind == 0:
		f.errorAt(n, "the file is empty, %s", ifEmpty)
		return
	case isNull(n):
		f.errorAt(n, "the file has only an empty YAML document, %s", ifEmpty)
		return
	}
	pairs := f.mappingPairs(n, "\"policies:\" with policies by name")
	if len(pairs) == 0 && len(f.errs) == 0 {
		f.errorAt(n, "the file has no policies, %s", ifEmpty)
	}
	for _, p := range pairs {
		switch {
		case p.key.Value != "policies":
			f.errorAt(p.key, "unknown key %s: want policies", quote(p.key.Value))
		case isNull(p.value):
			f.errorAt(p.key, "policies has no value, %s", ifEmpty)
		default:
			f.parsePolicyMap(p.value)
		}
	}
}

// parsePolicyMap reads the value of "policies".
func (f *policiesParser) parsePolicyMap(n *yaml.Node) {
	pairs := f.mappingPairs(n, "policies by name, like \"api: {token-bucket: {capacity: 20, rate: 100/m}}\"")
	if len(pairs) > maxPolicies {
		f.errorAt(pairs[maxPolicies].key, "the file has %d policies: want at most %d", len(pairs), maxPolicies)
		return
	}
	for _, p := range pairs {
		if err := policy.CheckName([]byte(p.key.Value)); err != nil {
			f.errorAt(p.key, "%v", err)
			continue
		}
		f.parsePolicy(p.key, p.value)
	}
}

// parsePolicy parses one policy by converting its keys and values to POLICY SET args for policy.Parse.
func (f *policiesParser) parsePolicy(name, n *yaml.Node) {
	before := len(f.errs)
	var algorithm, rest []*yaml.Node                // POLICY SET args
	var bucket = &yaml.Node{Kind: yaml.MappingNode} // capacity and rate without "token-bucket"
	var lends *yaml.Node                            // the key node of "borrow: true", which is the default and produces no arg
	var tiers *yaml.Node
	add := func(p pair) {
		switch {
		case p.key.Value == "borrow":
			args := f.toPolicyArgs(p)
			switch on, ok := parseBorrowFlag(p.value.Value); {
			case !ok:
			case on:
				lends, args = p.key, nil
			default:
				no := *p.value
				no.Value = "no"
				args = []*yaml.Node{p.key, &no}
			}
			rest = append(rest, args...)
		case !slices.Contains(algorithms, p.key.Value):
			rest = append(rest, f.toPolicyArgs(p)...)
		case algorithm != nil:
			f.errorAt(p.key, "a policy can have only one algorithm: %s already has %s", name.Value, algorithm[0].Value)
		default:
			algorithm = f.toPolicyArgs(p)
		}
	}
	for _, p := range f.mappingPairs(n, "an algorithm and options, like \"{token-bucket: {capacity: 20, rate: 100/m}}\"") {
		switch key := p.key.Value; {
		case slices.Contains(parameters["token-bucket"], key):
			bucket.Content = append(bucket.Content, p.key, p.value)
		case slices.Contains(algorithms, key), slices.Contains(options, key):
			add(p)
		case key == "tiers":
			tiers = p.value
		case key == "soft":
			f.errorAt(p.key, "only a tier can be soft: write it like \"tiers: {pro: {soft: true}}\"")
		default:
			f.errorAt(p.key, "unknown key %s: want %s", quote(key), wantKey)
		}
	}
	if bucket.Content != nil {
		key := *bucket.Content[0]
		key.Value = "token-bucket"
		add(pair{&key, bucket})
	}
	switch {
	case len(f.errs) > before: // parsing the args would only repeat the same errors
		return
	case algorithm == nil:
		f.errorAt(name, "%s has no algorithm: want %s", name.Value, wantAlgorithm)
		return
	}
	args := append(algorithm, rest...)
	made, ok := f.parsePolicyArgs(name.Value, args)
	if ok && tiers != nil {
		made, ok = f.addTiers(made, args, tiers)
	}
	if !ok {
		return
	}
	if lends != nil && made.Kind != limit.KindBucket {
		f.errorAt(lends, "only a token bucket lends tokens: leave out borrow for %s", made.Algorithm())
		return
	}
	for _, w := range algorithm {
		f.recordAmbiguousRate(w, w.Value, made.Name)
	}
	f.warnSurprisingLimit(algorithm[1], &made)
	made.File = true
	f.all, f.lines[made.Name] = append(f.all, made), name.Line
}

// parsePolicyArgs parses POLICY SET args, and reports an error at the position of the offending arg.
func (f *policiesParser) parsePolicyArgs(name string, argNodes []*yaml.Node) (p policy.Policy, ok bool) {
	args := make([][]byte, len(argNodes))
	for i, w := range argNodes {
		args[i] = []byte(w.Value)
	}
	p, err := policy.Parse([]byte(name), args)
	if err != nil {
		f.errorAt(argNodes[max(err.Index, 0)], "%v", err)
	}
	return p, err == nil
}

// parseBorrowFlag parses a boolean value of "borrow". 0 and 1 do not count as booleans, because a number may be
// meant as a period.
func parseBorrowFlag(text string) (on, ok bool) {
	on, ok = input.Bool(text)
	return on, ok && !strings.ContainsAny(text, "01")
}

// toPolicyArgs converts a YAML key and its values to POLICY SET args.
func (f *policiesParser) toPolicyArgs(p pair) []*yaml.Node {
	key := p.key.Value
	args := []*yaml.Node{p.key}
	params := parameters[key]
	switch {
	case len(params) < 2 && !f.requireScalar(p):
		return args
	case len(params) == 0: // a flag, whose keyword takes no value
		on, ok := input.Bool(p.value.Value)
		if !ok {
			f.errorAt(p.value, "invalid %s %s: want true or false", key, quote(p.value.Value))
		}
		if !on {
			return nil
		}
		return args
	case len(params) == 1:
		return append(args, p.value)
	}
	before := len(f.errs)
	want := strings.Join(params, ", ")
	values := make([]pair, len(params))
	for _, v := range f.mappingPairs(p.value, key+" as a mapping with "+want) {
		if i := slices.Index(params, v.key.Value); i >= 0 {
			values[i] = v
		} else {
			f.errorAt(v.key, "unknown key %s in %s: want %s", quote(v.key.Value), key, want)
		}
	}
	if len(f.errs) > before {
		return args
	}
	for i, v := range values {
		if v.key == nil {
			f.errorAt(p.key, "%s lacks %s: want %s", key, params[i], want)
		} else if f.requireScalar(v) {
			args = append(args, v.value)
		}
	}
	return args
}
