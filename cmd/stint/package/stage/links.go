package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// repository is the base URL for links to files that are not in the release archive.
const repository = "https://github.com/stint-dev/stint/blob/"

// link matches the "](path" part of a Markdown link or image. Links to an anchor in the same page do not match, and
// a URL matches only up to its colon.
var link = regexp.MustCompile(`\]\(([^():#\s]+)`)

// rewriteLinks adjusts the links of a Markdown page for the release archive. from is the page's path in the
// repository, and packed maps repository paths to archive paths. Links to packed files become relative links within
// the archive, and links to other files point to the repository at commit.
func rewriteLinks(page []byte, from string, packed map[string]string, commit string) []byte {
	here := path.Dir(packed[from])
	return link.ReplaceAllFunc(page, func(found []byte) []byte {
		to := path.Join(path.Dir(from), strings.TrimPrefix(string(found), "]("))
		if _, err := os.Stat(to); err != nil {
			return found // not a link to a file, but a URL or a code sample
		}
		place, ok := packed[to]
		if !ok {
			return []byte("](" + repository + commit + "/" + to)
		}
		relative, err := filepath.Rel(filepath.FromSlash(here), filepath.FromSlash(place))
		if err != nil {
			return found // unreachable, because both paths are relative
		}
		return []byte("](" + filepath.ToSlash(relative))
	})
}
