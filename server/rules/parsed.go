package rules

import (
	"encoding/hex"
	"fmt"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// Parsed is a parsed, valid document. Depending on its Kind, one of Policies, Requests and Envoy is set.
type Parsed struct {
	*revision.Document
	Policies *Policies
	Requests []Request
	Envoy    *Envoy

	file   *fileParser
	keying keying
}

// Parse parses the files of a stored document, without a memory limit. Errors have the same format as in
// ReadPolicies.
func Parse(kind revision.Kind, files []revision.File) (*Parsed, error) {
	return ParseWithin(&memlimit.Budget{Room: memlimit.Unbounded}, kind, files)
}

// ParseWithin is like Parse, but rejects files that exceed a memory budget. It closes the budget.
func ParseWithin(budget *memlimit.Budget, kind revision.Kind, files []revision.File) (*Parsed, error) {
	defer budget.Close()
	if len(files) == 0 || (len(files) > 1 && kind != revision.EnvoyRules) {
		return nil, fmt.Errorf("got %d %s files: want one (only envoy-rules can have several)", len(files), kind)
	}
	for _, f := range files {
		if len(f.Text) > maxBytes {
			return nil, fileTooLargeError(f.Name)
		}
	}
	switch kind {
	case revision.Policies:
		return newParsedPolicies(decodePolicies(files[0].Name, files[0].Text, budget))
	case revision.Rules:
		return newParsedRequests(decodeRequests(files[0].Name, files[0].Text, budget))
	case revision.EnvoyRules:
		return newParsedEnvoy(decodeEnvoy(files, nil, budget))
	}
	return nil, kind.Check()
}

// readOptionFile reads and parses the path given by --policies, --rules or --envoy-rules. For --envoy-rules, it may
// be a directory.
func readOptionFile(kind revision.Kind, path string, a watch.Attempt) (*Parsed, error) {
	budget := &memlimit.Budget{Room: memlimit.Serving}
	if a.Trigger == "" { // the initial load at startup, when no clients are served yet
		budget.Room = memlimit.Starting
	}
	defer budget.Close()
	if kind == revision.EnvoyRules {
		return newParsedEnvoy(loadEnvoy(path, budget))
	}
	data, err := readConfigFile(path)
	if err != nil {
		return nil, err
	}
	return ParseWithin(budget, kind, []revision.File{{Name: path, Text: data}})
}

func newParsedPolicies(all *Policies, f *fileParser, err error) (*Parsed, error) {
	if err != nil {
		return nil, err
	}
	return &Parsed{Document: &revision.Document{Kind: revision.Policies, Files: f.texts, Digest: all.Hash}, Policies: all, file: f}, nil
}

func newParsedRequests(all []Request, f *fileParser, err error) (*Parsed, error) {
	if err != nil {
		return nil, err
	}
	return &Parsed{Document: f.newDocument(revision.Rules), Requests: all, file: f}, nil
}

func newParsedEnvoy(e *Envoy, f *fileParser, err error) (*Parsed, error) {
	if err != nil {
		return nil, err
	}
	return &Parsed{Document: f.newDocument(revision.EnvoyRules), Envoy: e, file: f}, nil
}

func (f *fileParser) newDocument(kind revision.Kind) *revision.Document {
	return &revision.Document{Kind: kind, Files: f.texts, Digest: hex.EncodeToString(f.digest[:]), Level: f.level}
}

// Warnings returns the warnings found while parsing the document.
func (p *Parsed) Warnings() []Warning { return p.file.warnings }
