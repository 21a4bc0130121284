package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// repository is where the sources of a version can be read: what an archive does not
// have is there.
const repository = "https://github.com/stint-dev/stint/blob/"

// link matches what follows the text of a link or picture in Markdown, up to the end of
// its path. Addresses and links within a page do not match.
var link = regexp.MustCompile(`\]\(([^():#\s]+)`)

// rewriteLinks has the links of the page at from, a path in the repository, lead on from the
// page's place in an archive: to what is packed, which names the place of each file,
// and to the repository for all else.
func rewriteLinks(page []byte, from string, packed map[string]string, commit string) []byte {
	here := path.Dir(packed[from])
	return link.ReplaceAllFunc(page, func(found []byte) []byte {
		to := path.Join(path.Dir(from), strings.TrimPrefix(string(found), "]("))
		if _, err := os.Stat(to); err != nil {
			return found // no link, but a program's text
		}
		place, ok := packed[to]
		if !ok {
			return []byte("](" + repository + commit + "/" + to)
		}
		relative, err := filepath.Rel(filepath.FromSlash(here), filepath.FromSlash(place))
		if err != nil {
			return found // cannot be: both are relative
		}
		return []byte("](" + filepath.ToSlash(relative))
	})
}
