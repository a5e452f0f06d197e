package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file lets the node's own file, environment and flags name a file in place of a secret. A value from any other source is
// always literal, or an admin could make the node send a local file to a server.

// FileScheme begins a secret that names a file.
const FileScheme = "file://"

// fileSuffix ends a variable that has the path of a file in place of a secret.
const fileSuffix = "_FILE"

// ReadSecretFiles returns a snapshot of what [Load] read, in which each secret that names a file has the content of that file. Load
// itself reads none, because most of its callers need no secret and may lack the permission. The keys in literal keep their text.
// If there are faults, the snapshot lacks their values.
func (c *Config) ReadSecretFiles(literal ...string) (*Config, []error) {
	out := *c
	out.base = maps.Clone(c.base)
	out.set = out.base
	var faults []error
	for _, name := range sortedKeys(c.base) {
		e := c.base[name]
		if !e.namesFile() || slices.Contains(literal, name) {
			continue
		}
		reference := e.value.raw
		text, err := readSecretFile(c.locateSecretFile(e))
		if err == nil {
			e.value, err = parse(e.key, text, 0)
		}
		if err != nil {
			faults = append(faults, &Fault{Source: e.source, Key: name, Reason: fmt.Sprintf("cannot use the file %s: %v", strings.TrimPrefix(reference, FileScheme), err)})
			delete(out.base, name)
			continue
		}
		e.value.reference = reference
		out.base[name] = e
	}
	return &out, faults
}

// locateSecretFile returns the path of the file that a secret names. A relative path starts at the working directory. If the
// configuration file states it and nothing is there, it starts at the directory of that file.
func (c *Config) locateSecretFile(e entry) string {
	path := strings.TrimPrefix(cmp.Or(e.value.reference, e.value.raw), FileScheme)
	if e.origin != OriginFile || filepath.IsAbs(path) {
		return path
	}
	// The working directory may be closed to the node's user.
	if _, err := os.Lstat(path); err == nil {
		return path
	}
	if beside := filepath.Join(filepath.Dir(c.file), path); mayExist(beside) {
		return beside
	}
	return path
}

// namesFile reports whether the entry is a secret whose file has not been read yet.
func (e entry) namesFile() bool {
	return e.value.reference == "" && !e.value.isLiteral && isFileReference(e.key, e.value.raw)
}

func isFileReference(k *Key, text string) bool {
	return k.Type == SecretT && strings.HasPrefix(strings.TrimSpace(text), FileScheme)
}

func readSecretFile(path string) (string, error) {
	var content []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()                                          // read-only
		content, err = io.ReadAll(io.LimitReader(f, 4*maxValue)) // parse rejects that length in any encoding
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w for user %d", err, os.Getuid())
	}
	if err != nil {
		return "", err
	}
	text, err := Text(content)
	if err == nil && strings.TrimSpace(text) == "" {
		err = errors.New("it is empty")
	} else if err == nil && strings.Contains(strings.TrimSpace(text), "\n") {
		err = errors.New("it has several lines, but must contain only the secret")
	}
	return text, err
}

// SecretReference returns the text file://PATH if a secret has been read from a file, and "" otherwise.
func (c *Config) SecretReference(name string) string { return c.must(name, SecretT).value.reference }

// UnreadReference returns the value of a secret if it is written as file://PATH and its file has not been read, and "" otherwise.
func (c *Config) UnreadReference(name string) string {
	if e := c.must(name, SecretT); e.namesFile() && !strings.HasSuffix(e.source, fileSuffix) {
		return e.value.raw
	}
	return ""
}

// readEnviron reads all variables. It reads NAME_FILE=PATH as NAME=file://PATH if NAME sets a secret, and NAME_FILE is no key itself.
func (l *loader) readEnviron(vars []string) {
	vars = slices.Clone(vars)
	renamed := map[string]bool{}
	for i, v := range vars {
		name, path, _ := strings.Cut(v, "=")
		plain, hasSuffix := strings.CutSuffix(name, fileSuffix)
		if !hasSuffix || l.table.keyOfVariable(name) != nil {
			continue
		}
		if k := l.table.keyOfVariable(plain); k == nil || k.Type != SecretT {
			continue
		}
		if unquote(path) == "" { // Compose passes an undefined variable as an empty one
			vars[i] = ""
			continue
		}
		hasValue := func(other string) bool { return strings.HasPrefix(other, plain+"=") && other != plain+"=" }
		if slices.ContainsFunc(vars, hasValue) {
			l.fault(name, "", "%s is set too; remove one of the two", plain)
		}
		vars[i], renamed[plain] = plain+"="+FileScheme+unquote(path), true
	}
	vars = slices.DeleteFunc(vars, func(v string) bool { return v == "" || renamed[strings.TrimSuffix(v, "=")] })
	l.emqEnviron(vars)
	l.environ(vars)
	for name, e := range l.set {
		if e.origin == OriginEnvironment && e.key.Type == SecretT && renamed[e.source] {
			e.source += fileSuffix
			l.set[name] = e
		}
	}
}

// keyOfVariable returns the key that a variable of Lacewing or of EMQ's images sets, or nil. It prefers a secret if there are two.
func (t *Table) keyOfVariable(name string) (k *Key) {
	l := loader{table: t, set: map[string]entry{}}
	vars := []string{name + "=" + FileScheme}
	l.emqEnviron(vars)
	l.environ(vars)
	for _, e := range l.set {
		if k == nil || e.key.Type == SecretT {
			k = e.key
		}
	}
	return k
}

// NamesInputFile reports whether the value of a key is the path of a file or directory that a node reads.
func NamesInputFile(key string) bool {
	return strings.HasSuffix(key, "file") && !strings.HasSuffix(key, "logfile") || strings.HasSuffix(key, ".pubkey") || strings.HasSuffix(key, ".xml_dir")
}

// InputFiles returns the paths that the values name, by key. That includes the files of secrets, and no file that a translation generates.
func (c *Config) InputFiles() map[string]string {
	paths := map[string]string{}
	for _, v := range c.Values() {
		switch e := c.must(v.Key); {
		case e.value.raw == "" || e.content != nil:
		case e.namesFile() || e.value.reference != "":
			paths[v.Key] = c.locateSecretFile(e)
		case v.Row.Type == String && NamesInputFile(v.Key):
			paths[v.Key] = c.Path(v.Key)
		}
	}
	return paths
}
