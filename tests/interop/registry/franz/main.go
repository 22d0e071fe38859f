// The calls of franz-go's registry client: franz BOOTSTRAP URL
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Output(2, err.Error())
		os.Exit(1)
	}
	return value
}

func expect(wanted string, found ...any) {
	if text := fmt.Sprintln(found...); text != wanted+"\n" {
		log.Output(2, fmt.Sprintf("expected %s, found %s", wanted, text))
		os.Exit(1)
	}
}

func code[T any](_ T, err error) int {
	var response *sr.ResponseError
	if errors.As(err, &response) {
		return response.ErrorCode
	}
	return 0
}

func order(more string) sr.Schema {
	return sr.Schema{
		Schema:     `{"type":"record","name":"Order","fields":[{"name":"to","type":"Address"}` + more + `]}`,
		References: []sr.SchemaReference{{Name: "Address", Subject: "address", Version: 1}},
	}
}

func main() {
	log.SetFlags(log.Lshortfile)
	ctx, cl := context.Background(), must(sr.NewClient(sr.URLs(os.Args[2])))
	expect("3", len(must(cl.SupportedTypes(ctx))))
	expect("[.]", must(cl.Contexts(ctx)))

	address := sr.Schema{Schema: `{"type":"record","name":"Address","fields":[]}`}
	expect("1", must(cl.CreateSchema(ctx, "address", address)).ID)
	must(cl.CreateSchema(ctx, "orders", order("")))
	later, broken := order(`,{"name":"n","type":"int","default":0}`), order(`,{"name":"due","type":"int"}`)
	second := must(cl.CreateSchema(ctx, "orders", later))
	expect("orders 2 3", second.Subject, second.Version, second.ID)
	expect("3", must(cl.LookupSchema(ctx, "orders", later)).ID)
	expect("3", must(cl.SchemaByVersion(ctx, "orders", -1)).ID)
	expect(later.Schema, must(cl.SchemaTextByID(ctx, 3)))
	expect(later.Schema, must(cl.SchemaTextByVersion(ctx, "orders", 2)))
	expect("address", must(cl.SchemaByID(ctx, 3)).References[0].Subject)
	expect("[address orders] [1 2]", must(cl.Subjects(ctx)), must(cl.SubjectVersions(ctx, "orders")))
	expect("3 2", len(must(cl.AllSchemas(ctx))), len(must(cl.Schemas(ctx, "orders"))))
	expect("2 1", len(must(cl.SchemaReferences(ctx, "address", 1))), len(must(cl.SchemaUsagesByID(ctx, 3))))

	for subject, schema := range map[string]sr.Schema{
		"proto": {Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A { int32 n = 1; }`},
		"json":  {Type: sr.TypeJSON, Schema: `{"type":"string"}`},
	} {
		id := must(cl.CreateSchema(ctx, subject, schema)).ID
		expect(schema.Type.String(), must(cl.SchemaByID(ctx, id)).Type)
	}

	verdict := must(cl.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "orders", -1, broken))
	expect("false true", verdict.Is, len(verdict.Messages) > 0)
	expect("40901", code(cl.CreateSchema(ctx, "orders", broken)))
	set := cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "orders")[0]
	expect("NONE <nil> NONE", set.Level, set.Err, cl.Compatibility(ctx, "orders")[0].Level)
	expect("true", must(cl.CheckCompatibility(ctx, "orders", -2, broken)).Is)
	expect("<nil> BACKWARD", cl.ResetCompatibility(ctx, "orders")[0].Err, cl.Compatibility(ctx)[0].Level)

	expect("IMPORT", cl.SetMode(ctx, sr.ModeImport, "moved")[0].Mode)
	moved := must(cl.CreateSchemaWithIDAndVersion(ctx, "moved", sr.Schema{Schema: `"int"`}, 100, 5))
	expect("100 5", moved.ID, moved.Version)
	expect("<nil> READWRITE", cl.ResetMode(ctx, "moved")[0].Err, cl.Mode(ctx)[0].Mode)

	expect("42206", code(cl.DeleteSubject(ctx, "address", sr.SoftDelete)))
	expect("<nil>", cl.DeleteSchema(ctx, "orders", 2, sr.SoftDelete))
	expect("[1]", must(cl.DeleteSubject(ctx, "orders", sr.SoftDelete)))
	expect("[1 2]", must(cl.DeleteSubject(ctx, "orders", sr.HardDelete)))
	expect("40403", code(cl.SchemaByID(ctx, 3)))
}
