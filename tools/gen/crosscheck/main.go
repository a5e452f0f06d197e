// Command crosscheck type-checks the program of the current folder, with all that it imports, for other systems:
// crosscheck OS/ARCH... That takes a fraction of the time of compiling it.
package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	c := checker{positions: token.NewFileSet(), parsed: map[string]*ast.File{}}
	for _, target := range os.Args[1:] {
		if err := c.checkProgram(target); err != nil {
			log.Fatalf("the program does not compile for %s:\n%v", target, err)
		}
	}
}

// A checker parses each file once for all systems. Unlike packages.Load, it does not record the type of each expression.
type checker struct {
	positions *token.FileSet
	parsed    map[string]*ast.File
}

func (c checker) checkProgram(target string) error {
	system, arch, _ := strings.Cut(target, "/")
	program, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Env:  append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"),
	}, ".")
	if err != nil {
		return err
	}
	for p := range packages.Postorder(program) {
		if err := c.checkPackage(p, arch); err != nil {
			return err
		}
	}
	return nil
}

// checkPackage sets p.Types. The imports of p must have been checked.
func (c checker) checkPackage(p *packages.Package, arch string) (err error) {
	if len(p.Errors) > 0 {
		return p.Errors[0]
	}
	if p.PkgPath == "unsafe" {
		p.Types = types.Unsafe
		return nil
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		if c.parsed[name] == nil {
			if c.parsed[name], err = parser.ParseFile(c.positions, name, nil, parser.SkipObjectResolution); err != nil {
				return err
			}
		}
		files = append(files, c.parsed[name])
	}
	var errs []error
	config := types.Config{
		Importer:         imports(p.Imports),
		Sizes:            types.SizesFor("gc", arch),
		IgnoreFuncBodies: p.Module == nil, // the standard library compiles everywhere
		Error:            func(err error) { errs = append(errs, err) },
	}
	p.Types, _ = config.Check(p.PkgPath, c.positions, files, nil) // errs has all errors
	return errors.Join(errs...)
}

// imports implements [types.Importer] with packages that have been checked.
type imports map[string]*packages.Package

func (all imports) Import(path string) (*types.Package, error) { return all[path].Types, nil }
