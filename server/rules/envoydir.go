package rules

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// maxWalked caps the directory entries that listRuleFiles visits, not counting top-level YAML files.
const maxWalked = 10_000

var domainKey = regexp.MustCompile(`(?m)(^ *|[{,]\s*)["']?domain["']? *:`)

// ReadFiles reads and decodes the file at path. If dirs is set and path is a directory, it reads the Envoy files in that
// directory. The warnings name the files that were skipped.
func ReadFiles(path string, dirs bool) (files []revision.File, skipped []Warning, err error) {
	return readFilesWithin(nil, path, dirs)
}

// readFilesWithin is like ReadFiles, but charges the contents to a memory budget, because a directory may hold any
// number of files.
func readFilesWithin(budget *memlimit.Budget, path string, dirs bool) (files []revision.File, skipped []Warning, err error) {
	f, paths := new(envoyParser), []string{path}
	if info, err := os.Stat(path); dirs && err == nil && info.IsDir() {
		if paths, err = f.listRuleFiles(path); err != nil {
			return nil, nil, err
		}
	}
	for _, path := range paths {
		data, err := readConfigFile(path)
		if err != nil {
			return nil, nil, err
		}
		if !budget.Charge(int64(cap(data))) {
			return nil, nil, fmt.Errorf("%s: this file and the %d before it were not loaded: %w", path, len(files), budget.Err())
		}
		files = append(files, revision.File{Name: path, Text: data})
	}
	return files, f.warnings, nil
}

// listRuleFiles returns the .yaml and .yml files of a directory, except hidden ones.
//
// envoyproxy/ratelimit also reads subdirectories, and files with any name. listRuleFiles falls back to those only
// if the directory itself has no YAML files. Next to YAML files they are often backups, and earlier releases
// ignored them.
func (f *envoyParser) listRuleFiles(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: the directory cannot be read: %w", dir, err)
	}
	var paths, others []string
	walked := 0
	search := func(path string, e fs.DirEntry, err error) error {
		walked++
		switch {
		case walked > maxWalked:
			return fmt.Errorf("more than %d entries to search", maxWalked)
		case err != nil:
			return err
		case e.Name()[0] == '.' && e.IsDir():
			return fs.SkipDir
		case e.Name()[0] == '.' || e.IsDir():
		case isYAML(path) || fileHasDomainKey(path):
			others = append(others, path)
		}
		return nil
	}
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); isYAML(path) && e.Name()[0] != '.' {
			paths = append(paths, path)
		} else if failed := filepath.WalkDir(path, search); failed != nil {
			err = failed
		}
	}
	switch {
	case len(paths) > 0:
		for _, path := range others {
			if fileHasDomainKey(path) {
				f.addWarning(Warning{path, 1, 1, "the file has a domain, but is not loaded: move it to " + filepath.Join(dir, "NAME.yaml") + ", or remove it"})
			}
		}
		return paths, nil
	case err != nil:
		return nil, fmt.Errorf("%s: the directory cannot be read: %w", dir, err)
	case len(others) == 0:
		return nil, fmt.Errorf("%s: the directory has no files whose names end in .yaml", dir)
	}
	return others, nil
}

func isYAML(path string) bool { return filepath.Ext(path) == ".yaml" || filepath.Ext(path) == ".yml" }

func fileHasDomainKey(path string) bool {
	data, err := readConfigFile(path)
	return err == nil && domainKey.Match(data)
}
