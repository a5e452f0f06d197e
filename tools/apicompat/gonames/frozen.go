package gonames

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var engineType = regexp.MustCompile(`\bengine(/packet)?\.\w+`)

// Select returns the lines of [List] that the patterns freeze, as frozen.txt describes. A pattern that matches nothing is an error.
func Select(lines, patterns []string) ([]string, error) {
	var selected []string
	for _, pattern := range patterns {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		if !isPrefix {
			prefix += " "
		}
		found := withPrefix(lines, prefix)
		if len(found) == 0 {
			return nil, fmt.Errorf("no exported name matches %s", pattern)
		}
		selected = append(selected, found...)
	}
	isAdded := map[string]bool{}
	for i := 0; i < len(selected); i++ { // the list grows
		for _, name := range engineType.FindAllString(selected[i], -1) {
			if isAdded[name] {
				continue
			}
			isAdded[name] = true
			selected = append(selected, withPrefix(lines, name+" ")...)
			selected = append(selected, slices.DeleteFunc(withPrefix(lines, name+"."), isMethod)...)
		}
	}
	slices.Sort(selected)
	return slices.Compact(selected), nil
}

func withPrefix(lines []string, prefix string) (found []string) {
	for _, line := range lines {
		if strings.HasPrefix(line, prefix) {
			found = append(found, line)
		}
	}
	return found
}

func isMethod(line string) bool {
	_, description, _ := strings.Cut(line, " ")
	return strings.HasPrefix(strings.TrimPrefix(description, "pointer "), "method ")
}
