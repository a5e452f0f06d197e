// Package disk reads the free space and the kind of the file system that holds a directory.
package disk
