// Prints what the Node package exports, a name a line: the values of each entry point, and its declared types with their members.
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const ts = require("typescript");

const entries = Object.keys(require("stint/package.json").exports)
  .filter((entry) => !entry.endsWith(".json"))
  .map((entry) => entry.replace(".", "stint"));
const declarationsOf = (entry) => require.resolve(entry).replace(/\.js$/, ".d.ts");
// Without the types of Node and the frameworks, only the package's own members are listed, and in a fraction of the time.
const files = ts.sys.readDirectory(require.resolve("stint/package.json").replace(/package\.json$/, "dist"), [".d.ts"]);
const program = ts.createProgram(files, { module: ts.ModuleKind.Node16, lib: ["lib.es5.d.ts"], types: [], noResolve: true });
const checker = program.getTypeChecker();

const isPublic = (declaration) =>
  files.includes(declaration.getSourceFile().fileName) &&
  !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
  !declaration.name?.getText().startsWith("#");

function printMembers(path, type) {
  for (const variant of type.isUnion() ? type.types : [type]) {
    for (const member of checker.getPropertiesOfType(variant)) {
      if (member.declarations?.some(isPublic)) console.log(`${path}.${member.name}`);
    }
  }
}

for (const entry of entries) {
  for (const name of Object.keys(require(entry))) console.log(`${entry}: value ${name}`);
  const module = checker.getSymbolAtLocation(program.getSourceFile(declarationsOf(entry)));
  for (const exported of checker.getExportsOfModule(module)) {
    const path = `${entry}: declaration ${exported.name}`;
    console.log(path);
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    if (symbol.flags & ts.SymbolFlags.Type) printMembers(path, checker.getDeclaredTypeOfSymbol(symbol));
  }
}
