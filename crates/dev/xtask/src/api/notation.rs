//! Writes the types and signatures of rustdoc's JSON much as Rust does, without what callers cannot depend on.

use super::index::{ApiIndex, each, tagged, text};
use serde_json::Value;

/// Writes the types of one crate.
pub(super) struct TypeWriter<'i> {
    pub(super) index: &'i ApiIndex<'i>,
    /// The position of the crate in the index.
    pub(super) number: usize,
}

pub(super) fn joined(parts: impl Iterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(parts).join(separator)
}

fn enclosed(open: &str, content: &str, close: &str) -> String {
    if content.is_empty() { String::new() } else { format!("{open}{content}{close}") }
}

fn word_if(flag: &Value, word: &'static str) -> &'static str {
    if *flag == true { word } else { "" }
}

impl TypeWriter<'_> {
    pub(super) fn of_type(&self, value: &Value) -> String {
        let (kind, details) = tagged(value);
        let inner = || self.of_type(&details["type"]);
        match kind {
            "generic" | "primitive" | "lifetime" => text(details).to_owned(),
            "resolved_path" => self.path(details),
            "type" => self.of_type(details),
            "tuple" => format!("({})", self.types(details)),
            "slice" => format!("[{}]", self.of_type(details)),
            "array" => format!("[{}; {}]", inner(), text(&details["len"])),
            "const" | "constant" => text(&details["expr"]).to_owned(),
            "raw_pointer" => format!("*{}{}", word_if(&details["is_mutable"], "mut "), inner()),
            "borrowed_ref" => {
                let lifetime = enclosed("", text(&details["lifetime"]), " ");
                format!("&{lifetime}{}{}", word_if(&details["is_mutable"], "mut "), inner())
            }
            "impl_trait" => format!("impl {}", self.bounds(details)),
            "dyn_trait" => {
                let traits = joined(each(&details["traits"]).map(|one| self.path(&one["trait"])), " + ");
                format!("dyn {traits}{}", enclosed(" + ", text(&details["lifetime"]), ""))
            }
            "function_pointer" => format!("fn{}", self.signature(details)),
            "qualified_path" => {
                format!("{}::{}", self.of_type(&details["self_type"]), text(&details["name"]))
            }
            _ => value.to_string(),
        }
    }

    /// Writes a named type or a trait, with its arguments.
    pub(super) fn path(&self, path: &Value) -> String {
        let (name, (kind, details)) = (self.index.name_of(self.number, path), tagged(&path["args"]));
        if kind == "parenthesized" {
            return format!("{name}({}){}", self.types(&details["inputs"]), self.output(details));
        }
        let constraint = |one: &Value| match tagged(&one["binding"]) {
            ("equality", term) => format!("{} = {}", text(&one["name"]), self.of_type(term)),
            (_, bounds) => format!("{}: {}", text(&one["name"]), self.bounds(bounds)),
        };
        let arguments = each(&details["args"]).map(|argument| self.of_type(argument));
        let arguments = joined(arguments.chain(each(&details["constraints"]).map(constraint)), ", ");
        name + &enclosed("<", &arguments, ">")
    }

    /// Writes what follows the name of a function. Of the names of its parameters only `self` matters to callers.
    pub(super) fn signature(&self, function: &Value) -> String {
        let input = |input: &Value| match self.of_type(&input[1]) {
            receiver if input[0] == "self" => format!("self: {receiver}"),
            other => other,
        };
        let (header, signature) = (&function["header"], &function["sig"]);
        format!(
            "{}({}){}{}{}",
            self.generics(&function["generics"]),
            joined(each(&signature["inputs"]).map(input), ", "),
            self.output(signature),
            word_if(&header["is_async"], " async"),
            word_if(&header["is_unsafe"], " unsafe"),
        )
    }

    /// Writes the generic parameters with their bounds, those of a `where` clause included.
    pub(super) fn generics(&self, generics: &Value) -> String {
        let parameter = |one: &Value| {
            let (name, (_, details)) = (text(&one["name"]), tagged(&one["kind"]));
            let bounds = enclosed(": ", &self.bounds(&details["bounds"]), "");
            let default = if details["default"].is_null() { "" } else { " = _" };
            (details["is_synthetic"] != true).then(|| format!("{name}{bounds}{default}"))
        };
        let predicate = |one: &Value| match tagged(one) {
            ("bound_predicate", own) => {
                format!("{}: {}", self.of_type(&own["type"]), self.bounds(&own["bounds"]))
            }
            (_, own) => {
                let outlived = joined(each(&own["outlives"]).map(|other| text(other).into()), " + ");
                format!("{}: {outlived}", text(&own["lifetime"]))
            }
        };
        let parameters = each(&generics["params"]).filter_map(parameter);
        enclosed(
            "<",
            &joined(parameters.chain(each(&generics["where_predicates"]).map(predicate)), ", "),
            ">",
        )
    }

    pub(super) fn bounds(&self, bounds: &Value) -> String {
        let bound = |bound: &Value| match tagged(bound) {
            ("trait_bound", own) if own["modifier"] == "maybe" => format!("?{}", self.path(&own["trait"])),
            ("trait_bound", own) => self.path(&own["trait"]),
            ("use", captured) => {
                format!("use<{}>", joined(each(captured).map(|one| text(tagged(one).1).into()), ", "))
            }
            (_, lifetime) => text(lifetime).to_owned(),
        };
        joined(each(bounds).map(bound), " + ")
    }

    fn types(&self, types: &Value) -> String {
        joined(each(types).map(|one| self.of_type(one)), ", ")
    }

    fn output(&self, signature: &Value) -> String {
        let output = Some(&signature["output"]).filter(|output| !output.is_null());
        output.map_or_else(String::new, |output| format!(" -> {}", self.of_type(output)))
    }
}
