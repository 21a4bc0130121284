package tools

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/stint-dev/stint/persist"
)

// backupDir is the directory of `stint backup --keep`. The names of its backups sort by time.
type backupDir string

const backupNameLayout = "stint-20060102T150405Z.backup"

var (
	backupName     = regexp.MustCompile(`^stint-\d{8}T\d{6}Z\.backup$`)
	unfinishedName = regexp.MustCompile(`^stint-\d{8}T\d{6}Z\.backup\.\d+\.new$`)
)

func (a backupDir) pathAt(t time.Time) string {
	return filepath.Join(string(a), t.UTC().Format(backupNameLayout))
}

// list returns the paths of the regular files whose names match the pattern, the oldest first.
func (a backupDir) list(name *regexp.Regexp) (paths []string, err error) {
	entries, err := os.ReadDir(string(a))
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	for _, e := range entries {
		if e.Type().IsRegular() && name.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(string(a), e.Name()))
		}
	}
	return paths, nil
}

// createAndRemoveUnfinished creates the directory, and deletes the temporary files of killed runs, which could fill
// the disk. This can also delete the file of a concurrent run. That run then fails without pruning any backup.
func (a backupDir) createAndRemoveUnfinished() error {
	if err := persist.MakeDir(string(a)); err != nil {
		return fmt.Errorf("with --keep, %s must be a directory: %w", a, err)
	}
	unfinished, err := a.list(unfinishedName)
	for _, path := range unfinished {
		_ = os.Remove(path) // a failed cleanup must not prevent the backup
	}
	return err
}

// prune deletes the oldest backups, leaving at most keep of them. made is the path of the new backup. It is never
// deleted, even if a wrong clock gave other backups later names.
func (a backupDir) prune(w io.Writer, made string, keep int) error {
	others, err := a.list(backupName)
	if err != nil {
		return err
	}
	others = slices.DeleteFunc(others, func(path string) bool { return path == made })
	for _, path := range others[:max(len(others)-(keep-1), 0)] {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("delete an old backup: %w", err)
		}
		fmt.Fprintln(w, "deleted", path)
	}
	return nil
}

// newest returns the path of the newest backup.
func (a backupDir) newest() (string, error) {
	all, err := a.list(backupName)
	if err != nil {
		return "", err
	}
	if len(all) == 0 {
		return "", fmt.Errorf("%s is a directory without any stint-<UTC time>.backup file from stint backup --keep: give the path of the backup file", a)
	}
	return all[len(all)-1], nil
}
