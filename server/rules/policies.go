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
	"github.com/stint-dev/stint/server/internal/input"
	"github.com/stint-dev/stint/server/internal/memlimit"
)

// maxPolicies is the largest number of policies in a file.
const maxPolicies = 10_000

// Policies has the content of the file of --policies:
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
// A policy has an algorithm with its two parameters, or only the parameters of a token bucket, the
// options of POLICY SET, and tiers.
type Policies struct {
	All []policy.Policy // sorted by name, each with File set

	Lines map[string]int // line of the file where each policy begins

	// Hash is the same for files that mean the same: comments, order, quotes and options with their default
	// value do not matter. It is hexadecimal.
	Hash string

	Warnings []Warning
}

// ReadPolicies reads the file at path, of at most 4 MiB. An error has one to ten lines. Each is a sentence
// that begins with path:line:column, or with the path alone if the file cannot be read.
func ReadPolicies(path string) (*Policies, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	return parsePolicies(path, data)
}

func parsePolicies(path string, data []byte) (*Policies, error) {
	all, _, err := decodePolicies(path, data, nil)
	return all, err
}

func decodePolicies(path string, data []byte, budget *memlimit.Budget) (*Policies, *file, error) {
	f := policiesFile{file: file{name: path, budget: budget}, lines: map[string]int{}}
	if n := f.document(data); n != nil {
		f.root(n)
	}
	if err := f.err(); err != nil {
		return nil, nil, err
	}
	slices.SortFunc(f.all, func(a, b policy.Policy) int { return strings.Compare(a.Name, b.Name) })
	// The words of POLICY SET stay the same in later versions; the stored form may change.
	hash := sha256.New()
	for i := range f.all {
		fmt.Fprintf(hash, "%s %s\n", f.all[i].Name, strings.Join(f.all[i].Words(), " "))
	}
	return &Policies{f.all, f.lines, hex.EncodeToString(hash.Sum(nil)), f.warnings}, &f.file, nil
}

// Keys of a policy. Each is a word of POLICY SET in lower case. Its values are the words that follow it
// there, so package policy can read them.
var (
	algorithms = wordsOf(policy.Algorithms())
	options    = wordsOf(policy.Options())
)

func wordsOf(keywords []policy.Keyword) (words []string) {
	for _, k := range keywords {
		words = append(words, k.Word)
	}
	return words
}

// parameters names the values of each key. If it has several, they are the keys below it.
var parameters = func() map[string][]string {
	all := map[string][]string{}
	for _, k := range slices.Concat(policy.Algorithms(), policy.Options()) {
		all[k.Word] = k.Params
	}
	return all
}()

// Parts of errors.
const ifEmpty = "which would delete all its policies: write \"policies: {}\" if that is meant"

var (
	wantAlgorithm = strings.Join(algorithms[:len(algorithms)-1], ", ") + " or " + algorithms[len(algorithms)-1]
	wantKey       = "capacity and rate, an algorithm (" + wantAlgorithm + ") or " + strings.Join(options, ", ") + ", tiers"
)

// policiesFile collects the policies of a file.
type policiesFile struct {
	file
	all   []policy.Policy
	lines map[string]int // by policy
}

// root reads the whole document.
func (f *policiesFile) root(n *yaml.Node) {
	switch {
	case n.Kind == 0:
		f.fail(n, "the file is empty, %s", ifEmpty)
		return
	case isNull(n):
		f.fail(n, "the file says nothing, %s", ifEmpty)
		return
	}
	pairs := f.pairs(n, "\"policies:\" with policies by name")
	if len(pairs) == 0 && len(f.errs) == 0 {
		f.fail(n, "the file has no policies, %s", ifEmpty)
	}
	for _, p := range pairs {
		switch {
		case p.key.Value != "policies":
			f.fail(p.key, "unknown key %s: want policies", quote(p.key.Value))
		case isNull(p.value):
			f.fail(p.key, "policies has no value, %s", ifEmpty)
		default:
			f.policies(p.value)
		}
	}
}

// policies reads the value of "policies".
func (f *policiesFile) policies(n *yaml.Node) {
	pairs := f.pairs(n, "policies by name, like \"api: {token-bucket: {capacity: 20, rate: 100/m}}\"")
	if len(pairs) > maxPolicies {
		f.fail(pairs[maxPolicies].key, "the file has %d policies: want at most %d", len(pairs), maxPolicies)
		return
	}
	for _, p := range pairs {
		if err := policy.CheckName([]byte(p.key.Value)); err != nil {
			f.fail(p.key, "%v", err)
			continue
		}
		f.policy(p.key, p.value)
	}
}

// policy reads one policy. It turns the keys and values into words of POLICY SET, which package policy reads.
func (f *policiesFile) policy(name, n *yaml.Node) {
	before := len(f.errs)
	var algorithm, rest []*yaml.Node                // words
	var bucket = &yaml.Node{Kind: yaml.MappingNode} // capacity and rate without "token-bucket"
	var lends *yaml.Node                            // the key of "borrow: true", which is the default and has no word
	var tiers *yaml.Node
	add := func(p pair) {
		switch {
		case p.key.Value == "borrow":
			words := f.words(p)
			switch on, ok := borrowSwitch(p.value.Value); {
			case !ok:
			case on:
				lends, words = p.key, nil
			default:
				no := *p.value
				no.Value = "no"
				words = []*yaml.Node{p.key, &no}
			}
			rest = append(rest, words...)
		case !slices.Contains(algorithms, p.key.Value):
			rest = append(rest, f.words(p)...)
		case algorithm != nil:
			f.fail(p.key, "a policy has one algorithm: %s has %s already", name.Value, algorithm[0].Value)
		default:
			algorithm = f.words(p)
		}
	}
	for _, p := range f.pairs(n, "an algorithm and options, like \"{token-bucket: {capacity: 20, rate: 100/m}}\"") {
		switch key := p.key.Value; {
		case slices.Contains(parameters["token-bucket"], key):
			bucket.Content = append(bucket.Content, p.key, p.value)
		case slices.Contains(algorithms, key), slices.Contains(options, key):
			add(p)
		case key == "tiers":
			tiers = p.value
		default:
			f.fail(p.key, "unknown key %s: want %s", quote(key), wantKey)
		}
	}
	if bucket.Content != nil {
		key := *bucket.Content[0]
		key.Value = "token-bucket"
		add(pair{&key, bucket})
	}
	switch {
	case len(f.errs) > before: // its words would only cause the same errors
		return
	case algorithm == nil:
		f.fail(name, "%s has no algorithm: want %s", name.Value, wantAlgorithm)
		return
	}
	words := append(algorithm, rest...)
	made, ok := f.parseWords(name.Value, words)
	if ok && tiers != nil {
		made, ok = f.addTiers(made, words, tiers)
	}
	if !ok {
		return
	}
	if lends != nil && made.Kind != limit.KindBucket {
		f.fail(lends, "only a token bucket lends tokens: leave out borrow for %s", made.Algorithm())
		return
	}
	for _, w := range algorithm {
		f.warnRate(w, w.Value)
	}
	f.warnLimit(algorithm[1], &made)
	made.File = true
	f.all, f.lines[made.Name] = append(f.all, made), name.Line
}

// parseWords parses the words of POLICY SET, and reports an error at the position of the word that it is about.
func (f *policiesFile) parseWords(name string, words []*yaml.Node) (p policy.Policy, ok bool) {
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w.Value)
	}
	p, err := policy.Parse([]byte(name), args)
	if err != nil {
		f.fail(words[max(err.Index, 0)], "%v", err)
	}
	return p, err == nil
}

// borrowSwitch reads a value of borrow that is a boolean. A number is none, because it may be meant as a period.
func borrowSwitch(text string) (on, ok bool) {
	on, ok = input.Bool(text)
	return on, ok && !strings.ContainsAny(text, "01")
}

// words returns a key and its values as words of POLICY SET.
func (f *policiesFile) words(p pair) []*yaml.Node {
	key := p.key.Value
	words := []*yaml.Node{p.key}
	params := parameters[key]
	switch {
	case len(params) < 2 && !f.single(p):
		return words
	case len(params) == 0: // a switch, which is a word without a value
		on, ok := input.Bool(p.value.Value)
		if !ok {
			f.fail(p.value, "invalid %s %s: want true or false", key, quote(p.value.Value))
		}
		if !on {
			return nil
		}
		return words
	case len(params) == 1:
		return append(words, p.value)
	}
	before := len(f.errs)
	want := strings.Join(params, ", ")
	values := make([]pair, len(params))
	for _, v := range f.pairs(p.value, key+" as a mapping with "+want) {
		if i := slices.Index(params, v.key.Value); i >= 0 {
			values[i] = v
		} else {
			f.fail(v.key, "unknown key %s in %s: want %s", quote(v.key.Value), key, want)
		}
	}
	if len(f.errs) > before {
		return words
	}
	for i, v := range values {
		if v.key == nil {
			f.fail(p.key, "%s lacks %s: want %s", key, params[i], want)
		} else if f.single(v) {
			words = append(words, v.value)
		}
	}
	return words
}
