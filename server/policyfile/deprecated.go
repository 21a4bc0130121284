// Package policyfile reads the file given by --policies. Applications should not import it.
//
// Deprecated: Use package rules.
package policyfile

import (
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/rules"
)

// File is the content of a policies file.
//
// Deprecated: Use [rules.Policies].
type File struct {
	Policies []policy.Policy // sorted by name
	Hash     string          // equal for semantically equivalent files
}

// Read reads the file at path.
//
// Deprecated: Use [rules.ReadPolicies].
func Read(path string) (*File, error) { return fileFromPolicies(rules.ReadPolicies(path)) }

// Parse parses the content of a policies file. name identifies the file in errors.
//
// Deprecated: Use [rules.ParsePolicies].
func Parse(name string, data []byte) (*File, error) {
	return fileFromPolicies(rules.ParsePolicies(name, data))
}

func fileFromPolicies(p *rules.Policies, err error) (*File, error) {
	if err != nil {
		return nil, err
	}
	return &File{Policies: p.All, Hash: p.Hash}, nil
}
