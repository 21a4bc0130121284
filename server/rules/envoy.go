package rules

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Envoy has the content of the files of --envoy-rules. They are in the format of envoyproxy/ratelimit:
//
//	domain: shop
//	descriptors:
//	- key: remote_address
//	  rate_limit: {unit: minute, requests_per_unit: 100}
//	- key: plan
//	  value: gold
//	  descriptors:
//	  - key: user
//	    policy: gold
//
// A descriptor may have a policy of POLICY SET in place of rate_limit, and with it replaces and force.
type Envoy struct {
	domains map[string]*descriptors
}

// EnvoyLimit is the limit of a descriptor.
type EnvoyLimit struct {
	Title     string // for callers; the name of the policy if it has one
	Policy    []byte // a name, or a limit spelled out as in LIMIT
	Unlimited bool   // there is no Policy
	Blocked   bool   // nothing may pass; Policy allows 1, because no limit can be 0

	Name     string   // for Replaces
	Replaces []string // limits that are ignored for a request with this limit

	Shadow bool // it refuses nothing
	Quota  bool // it refuses only if all others with Quota do
	Force  bool // hits that Envoy names are charged even if not enough is left
}

// descriptors are the ones below a domain or another descriptor.
type descriptors struct {
	exact    map[entry]*descriptor
	patterns []*descriptor // in the order of the file
}

type entry struct{ key, value string } // without a value: any

type descriptor struct {
	entry
	line   int
	parts  []string // of value, between its stars; nil: it has no stars
	shared bool     // all matching values share one limit
	limit  *EnvoyLimit
	below  *descriptors
}

// EnvoyEntry is a part of a request's descriptor.
type EnvoyEntry struct{ Key, Value []byte }

// Has reports whether there is a file for the domain.
func (e *Envoy) Has(domain []byte) bool { return e.domains[string(domain)] != nil }

// Find returns the limit for a descriptor of a request, or nil. If several values share one limit, it
// replaces the value in entries with their pattern.
func (e *Envoy) Find(domain []byte, entries []EnvoyEntry) *EnvoyLimit {
	at := e.domains[string(domain)]
	for i := range entries {
		if at == nil {
			return nil
		}
		d := at.find(&entries[i])
		if d == nil {
			return nil
		}
		if d.shared {
			entries[i].Value = []byte(d.value)
		}
		if i == len(entries)-1 {
			return d.limit
		}
		at = d.below
	}
	return nil
}

// find prefers a descriptor with this value to one with a pattern, and that to one for any value.
func (d *descriptors) find(e *EnvoyEntry) *descriptor {
	if len(e.Value) > 0 {
		if found := d.exact[entry{string(e.Key), string(e.Value)}]; found != nil {
			return found
		}
	}
	for _, p := range d.patterns {
		if p.key == string(e.Key) && matches(p.parts, e.Value) {
			return p
		}
	}
	return d.exact[entry{key: string(e.Key)}]
}

// matches reports whether value has the parts in their order, with anything in between.
func matches(parts []string, value []byte) bool {
	first, last := parts[0], parts[len(parts)-1]
	if len(value) < len(first)+len(last) || string(value[:len(first)]) != first || string(value[len(value)-len(last):]) != last {
		return false
	}
	value = value[len(first) : len(value)-len(last)]
	for _, part := range parts[1 : len(parts)-1] {
		at := bytes.Index(value, []byte(part))
		if at < 0 {
			return false
		}
		value = value[at+len(part):]
	}
	return true
}

// EnvoyUnits are the units of rate_limit, in the order of Envoy's numbers from 1 on.
var EnvoyUnits = []struct {
	name   string
	Length time.Duration // fixed, not as in a calendar
}{
	{"second", time.Second}, {"minute", time.Minute}, {"hour", time.Hour}, {"day", 24 * time.Hour},
	{"month", 30 * 24 * time.Hour}, {"year", 365 * 24 * time.Hour}, {"week", 7 * 24 * time.Hour},
}

// FixedWindow sets the limit to so many requests in each period, as envoyproxy/ratelimit counts them. There,
// refused hits are charged too. Here that is the case for hits that Envoy names.
func (l *EnvoyLimit) FixedWindow(requests uint32, period time.Duration) {
	l.Blocked, l.Force = requests == 0, requests > 0
	l.Policy = []byte("fixed-window:" + strconv.FormatUint(uint64(max(1, requests)), 10) + ":" + limit.PeriodString(int64(period)))
}

// ReadEnvoy reads the file at path, or all files in a folder whose names end in .yaml or .yml. An error has
// one to ten lines, like that of ReadPolicies.
func ReadEnvoy(path string) (*Envoy, error) {
	e, _, err := loadEnvoy(path)
	return e, err
}

func loadEnvoy(path string) (*Envoy, *file, error) {
	paths := []string{path}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if paths, err = yamlFiles(path); err != nil {
			return nil, nil, err
		}
	}
	f := envoyFile{rules: Envoy{domains: make(map[string]*descriptors, len(paths))}}
	for _, path := range paths {
		data, err := read(path)
		if err != nil {
			return nil, nil, err
		}
		f.parse(path, data)
	}
	if err := f.err(); err != nil {
		return nil, nil, err
	}
	return &f.rules, &f.file, nil
}

// yamlFiles returns the files of a folder, except hidden ones.
func yamlFiles(dir string) (paths []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: the folder cannot be read: %w", dir, err)
	}
	for _, f := range files {
		if ext := filepath.Ext(f.Name()); (ext == ".yaml" || ext == ".yml") && f.Name()[0] != '.' {
			paths = append(paths, filepath.Join(dir, f.Name()))
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s: the folder has no files whose names end in .yaml", dir)
	}
	return paths, nil
}

// envoyFile collects the rules of one file after another.
type envoyFile struct {
	file
	rules Envoy
}

func (f *envoyFile) parse(path string, data []byte) {
	f.name = path
	if n := f.document(data); n != nil {
		f.root(n)
	}
}

func (f *envoyFile) root(n *yaml.Node) {
	if n.Kind == 0 || isNull(n) {
		f.fail(n, "the file is empty: want a domain and descriptors")
		return
	}
	var domain string
	var list *descriptors
	for _, p := range f.pairs(n, "a domain and descriptors") {
		switch p.key.Value {
		case "domain":
			if domain = f.text(p); domain != "" && f.rules.domains[domain] != nil {
				f.fail(p.value, "another file has the domain %s too: put all its descriptors into one", quote(domain))
			}
		case "descriptors":
			list = f.descriptors(p.value, "")
		default:
			f.fail(p.key, "unknown key %s: want domain or descriptors", quote(p.key.Value))
		}
	}
	if domain == "" && len(f.errs) == 0 {
		f.fail(n, "the file has no domain: write the one that Envoy sends, like \"domain: shop\"")
	}
	if list == nil {
		list = new(descriptors)
	}
	f.rules.domains[domain] = list
}

// descriptors reads a list. parent is the title of the descriptor above it.
func (f *envoyFile) descriptors(n *yaml.Node, parent string) *descriptors {
	if isNull(n) || !f.plain(n) {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		f.fail(n, "want a list of descriptors, like \"- key: remote_address\"")
		return nil
	}
	list := &descriptors{exact: make(map[entry]*descriptor, len(n.Content))}
	for _, item := range n.Content {
		d := f.descriptor(item, parent)
		if d == nil {
			continue
		}
		if first := list.exact[d.entry]; first != nil {
			f.fail(item, "there is a descriptor with the same key and value on line %d", first.line)
		}
		list.exact[d.entry] = d
		if d.parts != nil {
			list.patterns = append(list.patterns, d)
		}
	}
	return list
}

const wantDescriptor = "key, value, rate_limit, policy, force, replaces, shadow_mode, share_threshold, quota_mode, detailed_metric, value_to_metric, metadata or descriptors"

func (f *envoyFile) descriptor(n *yaml.Node, parent string) *descriptor {
	d := &descriptor{line: n.Line}
	pairs := f.pairs(n, "a descriptor, like \"key: remote_address\"")
	for _, p := range pairs { // errors and titles of the others need it
		if p.key.Value == "key" {
			d.key = f.text(p)
		}
	}
	if n.Kind != yaml.MappingNode {
		return nil
	}
	if d.key == "" {
		f.fail(n, "the descriptor has no key")
	}
	title := strings.TrimPrefix(parent+"."+d.key, ".")
	l := &EnvoyLimit{Title: title}
	var limited, named *yaml.Node // the keys rate_limit and policy
	var apart *yaml.Node          // a key that only a policy may have beside it
	for _, p := range pairs {
		switch p.key.Value {
		case "key", "metadata", "detailed_metric", "value_to_metric": // the last three change no decision
		case "value":
			if !isNull(p.value) {
				d.value = f.text(p)
			}
		case "rate_limit":
			limited = p.key
			f.rateLimit(p.value, l)
		case "policy":
			named = p.key
			if f.single(p) {
				l.Name = p.value.Value
				l.Policy, l.Title = []byte(l.Name), l.Name
				if err := policy.CheckName(l.Policy); err != nil {
					f.fail(p.value, "%v", err)
				}
			}
		case "force":
			apart, l.Force = p.key, f.yes(p)
		case "replaces":
			apart, l.Replaces = p.key, f.names(p.value)
		case "shadow_mode":
			l.Shadow = f.yes(p)
		case "quota_mode":
			l.Quota = f.yes(p)
		case "share_threshold":
			d.shared = f.yes(p)
		case "descriptors":
			d.below = f.descriptors(p.value, title)
		default:
			f.fail(p.key, "unknown key %s: want %s", quote(p.key.Value), wantDescriptor)
		}
	}
	if parts := strings.Split(d.value, "*"); len(parts) > 1 {
		d.parts = parts
	}
	switch {
	case limited != nil && named != nil:
		f.fail(named, "the descriptor has a rate_limit too: want one of them")
	case apart != nil && named == nil:
		f.fail(apart, "%s needs a policy beside it", apart.Value)
	case d.shared && d.parts == nil:
		f.fail(n, "share_threshold needs a value with a *, like \"value: /files/*\"")
	}
	if slices.Contains(l.Replaces, l.Name) {
		f.fail(n, "the descriptor replaces itself: give its limit another name than %s", quote(l.Name))
	}
	if limited != nil || named != nil {
		d.limit = l
	}
	return d
}

// rateLimit reads the value of rate_limit.
func (f *envoyFile) rateLimit(n *yaml.Node, l *EnvoyLimit) {
	before := len(f.errs)
	period := time.Duration(0)
	requests := int64(-1)
	for _, p := range f.pairs(n, "unit and requests_per_unit, or \"unlimited: true\"") {
		switch p.key.Value {
		case "unit":
			for _, u := range EnvoyUnits {
				if strings.EqualFold(u.name, p.value.Value) {
					period = u.Length
				}
			}
			if period == 0 {
				f.fail(p.value, "invalid unit %s: want second, minute, hour, day, week, month or year", quote(p.value.Value))
			}
		case "requests_per_unit":
			v, err := strconv.ParseUint(p.value.Value, 10, 32)
			if err != nil {
				f.fail(p.value, "invalid requests_per_unit %s: want a whole number from 0 to 4294967295", quote(p.value.Value))
			}
			requests = int64(v)
		case "unlimited":
			l.Unlimited = f.yes(p)
		case "name":
			if l.Name = f.text(p); l.Name != "" {
				l.Title = l.Name
			}
		case "replaces":
			l.Replaces = f.names(p.value)
		default:
			f.fail(p.key, "unknown key %s: want unit, requests_per_unit, unlimited, name or replaces", quote(p.key.Value))
		}
	}
	switch {
	case len(f.errs) > before:
	case l.Unlimited && period > 0:
		f.fail(n, "the limit has a unit, and is unlimited: want one of them")
	case l.Unlimited:
	case period == 0 || requests < 0:
		f.fail(n, "rate_limit lacks unit or requests_per_unit")
	default:
		l.FixedWindow(uint32(requests), period)
	}
}

// names reads a list of replaces: "- name: search".
func (f *envoyFile) names(n *yaml.Node) (names []string) {
	if !f.plain(n) {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		f.fail(n, "want a list of limits, like \"- name: search\"")
		return nil
	}
	for _, item := range n.Content {
		name := ""
		for _, p := range f.pairs(item, "the name of a limit, like \"name: search\"") {
			if p.key.Value != "name" {
				f.fail(p.key, "unknown key %s: want name", quote(p.key.Value))
			} else {
				name = f.text(p)
			}
		}
		if name != "" {
			names = append(names, name)
		} else if item.Kind == yaml.MappingNode {
			f.fail(item, "the limit has no name")
		}
	}
	return names
}

// text returns a single value, "" after an error.
func (f *envoyFile) text(p pair) string {
	if !f.single(p) {
		return ""
	}
	return p.value.Value
}

// yes returns a value that is true or false.
func (f *envoyFile) yes(p pair) (yes bool) {
	if f.single(p) && p.value.Decode(&yes) != nil {
		f.fail(p.value, "invalid %s %s: want true or false", p.key.Value, quote(p.value.Value))
	}
	return yes
}
