package input

import "bytes"

// FindFence looks for a Markdown code fence, which is often copied along with a file from a web page or a chat. It
// returns the number of the first such line and a description for an error, or 0 and "". Call it only for a text that
// has failed to parse, because a valid text can have such a line inside a value.
func FindFence(text []byte) (line int, problem string) {
	for content := range bytes.Lines(text) {
		line++
		content = bytes.TrimSpace(content)
		for _, fence := range []string{"```", "~~~"} {
			if bytes.HasPrefix(content, []byte(fence)) {
				return line, "this line is a Markdown code fence (" + fence + "): remove the fences, and any text outside them"
			}
		}
	}
	return 0, ""
}
