package introspect

import (
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

// argument is a node in a command's syntax tree. COMMAND DOCS returns the tree, from which redis-cli builds its
// hints.
type argument struct {
	name     string
	kind     string // string, key, pattern, pure-token, oneof or block
	token    string // the keyword before the value, or the whole of a pure-token
	optional bool
	multiple bool
	inner    []argument // the children of a oneof or a block
}

// parseSyntax parses Command.Syntax. Upper-case words are tokens and others are values. [a] is optional;
// <a | b>, [a | b] and A|B are choices; "a b [a b ...]" and [a ...] repeat.
func parseSyntax(syntax string) []argument {
	p := syntaxParser{strings.Fields(spaceBrackets.Replace(syntax))}
	return p.parseList("")
}

var spaceBrackets = strings.NewReplacer("[", " [ ", "]", " ] ", "<", " < ", ">", " > ")

// syntaxParser holds the words of a syntax string that have not been parsed yet.
type syntaxParser struct{ words []string }

// next consumes a word, or returns "" after the last.
func (p *syntaxParser) next() (word string) {
	if len(p.words) > 0 {
		word, p.words = p.words[0], p.words[1:]
	}
	return word
}

// parseList parses arguments until it has consumed the given closing bracket.
func (p *syntaxParser) parseList(end string) []argument {
	var args, choices []argument
	for word := p.next(); word != "" && word != end; word = p.next() {
		switch word {
		case "|":
			choices, args = append(choices, newAlternative(args)), nil
		case "[":
			args = appendOptional(args, p.parseList("]"))
		case "<":
			args = append(args, groupArguments("block", p.parseList(">")))
		default:
			args = append(args, p.parseArgument(word))
		}
	}
	if choices == nil {
		return args
	}
	return []argument{groupArguments("oneof", append(choices, newAlternative(args)))}
}

// newAlternative combines args into one alternative of a oneof. A trailing "..." makes the alternative repeatable.
func newAlternative(args []argument) argument {
	last := len(args) - 1
	if last < 1 || args[last].name != "..." {
		return groupArguments("block", args)
	}
	a := groupArguments("block", args[:last])
	a.multiple = true
	return a
}

// appendOptional appends inner, the contents of square brackets, as an optional argument. If inner repeats the end
// of args, as in "key [key ...]", both become one repeatable argument.
func appendOptional(args, inner []argument) []argument {
	repeats := len(inner) > 1 && inner[len(inner)-1].name == "..."
	if repeats {
		inner = inner[:len(inner)-1]
		from := len(args) - len(inner)
		if from >= 0 && slices.EqualFunc(args[from:], inner, func(a, b argument) bool { return a.name == b.name }) {
			a := groupArguments("block", slices.Clone(args[from:]))
			a.multiple = true
			return append(args[:from], a)
		}
	}
	a := groupArguments("block", inner)
	a.optional, a.multiple = true, a.multiple || repeats
	return append(args, a)
}

// parseArgument parses a word, and the value after it if the word is a token.
func (p *syntaxParser) parseArgument(word string) argument {
	isValue := func(word string) bool { return word != strings.ToUpper(word) }
	switch {
	case strings.Contains(word, "|"):
		return groupArguments("block", parseSyntax(strings.ReplaceAll(word, "|", " | ")))
	case isValue(word):
		return newValueArgument("", word)
	case len(p.words) > 0 && isValue(p.words[0]):
		return newValueArgument(word, p.next())
	}
	return argument{name: strings.ToLower(word), kind: "pure-token", token: word}
}

func newValueArgument(token, name string) argument {
	kind := "string"
	switch name {
	case "key", "newkey":
		kind = "key"
	case "pattern":
		kind = name
	}
	return argument{name: name, kind: kind, token: token}
}

// groupArguments wraps several arguments in a node of the given kind. A single argument is returned unchanged.
func groupArguments(kind string, inner []argument) argument {
	if len(inner) == 1 {
		return inner[0]
	}
	return argument{name: kind, kind: kind, inner: inner}
}

// argumentDocsReply returns args in the format of COMMAND DOCS. keySpec says whether the command has a key
// specification that its keys can refer to.
func argumentDocsReply(args []argument, keySpec bool) []any {
	docs := make([]any, len(args))
	for i, a := range args {
		doc := resp.Map{"name", a.name, "type", a.kind, "display_text", a.name}
		if a.kind == "key" && keySpec {
			doc = append(doc, "key_spec_index", 0)
		}
		if a.token != "" {
			doc = append(doc, "token", a.token)
		}
		var flags resp.Words
		if a.optional {
			flags = append(flags, "optional")
		}
		if a.multiple {
			flags = append(flags, "multiple")
		}
		doc = append(doc, "flags", flags)
		if a.inner != nil {
			doc = append(doc, "arguments", argumentDocsReply(a.inner, keySpec))
		}
		docs[i] = doc
	}
	return docs
}
