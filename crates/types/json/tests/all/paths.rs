//! Paths: what they find, and what they refuse. Most cases are from the documentation of Redis, or replies of it.

use redoubt_json::{Document, Path, path::Missing};

/// Returns the reply of JSON.GET for this path.
fn get(document: &str, path: &str) -> String {
    let document = Document::parse(document.as_bytes()).expect("a document");
    let path = match Path::parse(path.as_bytes()) {
        Ok(path) => path,
        Err(error) => return error.to_string(),
    };
    let found: Vec<Vec<u8>> = if path.is_projection() {
        path.compute(document.root())
            .expect("few values")
            .iter()
            .map(|value| value.root().to_text())
            .collect()
    } else {
        let places = path.find(document.root()).expect("few values");
        places.iter().map(|place| document.root().other(*place).to_text()).collect()
    };
    String::from_utf8(if path.is_legacy() {
        found.first().cloned().unwrap_or_else(|| b"nothing".to_vec())
    } else {
        [b"[", &found.join(&b","[..])[..], b"]"].concat()
    })
    .expect("texts are UTF-8")
}

#[track_caller]
fn check(document: &str, cases: &[(&str, &str)]) {
    for (path, expected) in cases {
        assert_eq!(get(document, path), *expected, "{path}");
    }
}

#[test]
fn steps_lead_to_members_and_elements() {
    let document = r#"{"a":{"a":{"a":1,"b":2}},"b":[{"a":5},{"a":[1,2,3]}],"c":[1,2,3,4,5],"s":"xy"}"#;
    check(
        document,
        &[
            ("$", &format!("[{document}]")),
            (".", document),
            ("$.a.a.b", "[2]"),
            ("$..a", r#"[{"a":{"a":1,"b":2}},{"a":1,"b":2},1,5,[1,2,3]]"#),
            ("$.a..a", r#"[{"a":1,"b":2},1]"#),
            ("$..[0]", r#"[{"a":5},1,1]"#),
            (
                r#"$..["a","b"]"#,
                r#"[{"a":{"a":1,"b":2}},[{"a":5},{"a":[1,2,3]}],{"a":1,"b":2},1,2,5,[1,2,3]]"#,
            ),
            (r#"$["b","a"]"#, r#"[[{"a":5},{"a":[1,2,3]}],{"a":{"a":1,"b":2}}]"#),
            ("$.c[2,0]", "[3,1]"),
            ("$.c[0,0]", "[1,1]"),
            ("$.c[-1,0]", "[5,1]"),
            ("$.c[-3:-1]", "[3,4]"),
            ("$.c[7]", "[]"),
            ("$.c[-9]", "[1]"),
            ("$.c[:]", "[1,2,3,4,5]"),
            ("$.c[::2]", "[1,3,5]"),
            ("$.c[ 0 : 2 ]", "[1,2]"),
            ("$.c[3:1]", "[]"),
            ("$.c[*]", "[1,2,3,4,5]"),
            ("$.c.*", "[1,2,3,4,5]"),
            ("$.c.0", "[]"),
            ("$.c[99999999999999999999]", "[]"),
            ("$. a", r#"[{"a":{"a":1,"b":2}}]"#),
            (r#"$[ "s" ]"#, r#"["xy"]"#),
            ("$.s ", r#"["xy"]"#),
            ("$.c.[0]", "[1]"),
            ("$.s.x", "[]"),
            ("a.a", r#"{"a":1,"b":2}"#),
            (".c[1]", "2"),
            ("c[1:3]", "2"),
            ("..a", r#"{"a":{"a":1,"b":2}}"#),
            (r#"["s"]"#, r#""xy""#),
            ("['c'][-1]", "5"),
            ("zz", "nothing"),
            ("$a", "nothing"),
        ],
    );
}

#[test]
fn names_may_have_any_letters_in_quotes() {
    check(
        r#"{"x-y":1,"é":2,"a b":3,"1":4,"$":5,"a.b":6,"":7,"a\"b":8,"a\\b":9,"a'b":10,"a\nb":11,"a~b":12,"a]b":13}"#,
        &[
            ("$.x-y", "[1]"),
            ("$['é']", "[2]"),
            ("$[\"a b\"]", "[3]"),
            ("$.1", "[4]"),
            ("$.$", "[5]"),
            ("$[\"a.b\"]", "[6]"),
            ("$[\"\"]", "[7]"),
            (r#"$["a\"b"]"#, "[8]"),
            (r#"$['a"b']"#, "[8]"),
            (r#"$["a\\b"]"#, "[9]"),
            (r"$['a\'b']", "[10]"),
            ("$[\"a\nb\"]", "[11]"),
            (r#"$["a~b"]"#, "[12]"),
            ("$['a]b']", "[13]"),
        ],
    );
}

#[test]
fn errors_show_the_place() {
    let end = "expected one of the following: ";
    let cases = [
        ("$.", format!("2, \"$. <<<<----\", {end}<string>, '*'.")),
        ("", format!("2, \"$. <<<<----\", {end}<string>, '*'.")),
        (".", String::new()),
        (
            "$.c[",
            format!(
                "4, \"$.c[ <<<<----\", {end}'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'."
            ),
        ),
        ("$.c[::-1]", format!("6, \"$.c[:: ---->>>> -1]\", {end}pos_number.")),
        ("$.a b", format!("4, \"$.a  ---->>>> b\", {end}EOI, '..'.")),
        ("$...a", format!("3, \"$.. ---->>>> .a\", {end}<string>, '*'.")),
        ("$.é", format!("2, \"$. ---->>>> é\", {end}<string>, '*'.")),
        ("é", format!("2, \"$. ---->>>> é\", {end}<string>, '*'.")),
    ];
    for (path, expected) in cases {
        let error = Path::parse(path.as_bytes()).map_or_else(|error| error.to_string(), |_| String::new());
        let expected =
            if expected.is_empty() { expected } else { format!("Error occurred on position {expected}") };
        assert_eq!(error, expected, "{path}");
    }
    let refused = [
        "$[a]",
        "$[\"a",
        "$[?(@==5]",
        "$[1",
        "$[1.0]",
        "$.(a)",
        "$.a,b",
        "$**",
        "$.[?(@.a = 1)]",
        "$.a~b",
        "$.obj~.x",
        "$~~",
        "$.a.keys()~",
        "$.x.nope()",
        "a.length()",
        "$[?(@ === 1)]",
        "$[?(@ == TRUE)]",
        "$.a + ",
        "$[\"a\" \"b\"]",
        "\u{7f}",
        "$.a\\",
    ];
    for path in refused {
        assert!(Path::parse(path.as_bytes()).is_err(), "{path}");
    }
}

#[test]
fn filters_choose_values() {
    let document = r#"{"i":1,"s":"abc","pat":"a.c","arr":[1,2.0,"x",null,true,false,{"a":1,"b":"q"},{"a":2,"b":"xq"},{"b":"Q"},[1,2],[],{}]}"#;
    let all = r#"[1,2.0,"x",null,true,false,{"a":1,"b":"q"},{"a":2,"b":"xq"},{"b":"Q"},[1,2],[],{}]"#;
    check(
        document,
        &[
            ("$.arr[?(@.a != 1)]", r#"[1,2.0,"x",null,true,false,{"a":2,"b":"xq"},{"b":"Q"},[1,2],[],{}]"#),
            ("$.arr[?(@ == 2)]", "[2.0]"),
            ("$.arr[?(@ == 1.0)]", "[1]"),
            ("$.arr[?(2 > @)]", "[1]"),
            ("$.arr[?(@ < \"y\")]", r#"["x"]"#),
            ("$.arr[?(@ < true)]", "[false]"),
            ("$.arr[?(@ <= null)]", "[null]"),
            ("$.arr[?(@ == null)]", "[null]"),
            ("$.arr[?(@.b =~ \"q\")]", r#"[{"a":1,"b":"q"},{"a":2,"b":"xq"}]"#),
            ("$.arr[?(@.b =~ \"(?i)^q\")]", r#"[{"a":1,"b":"q"},{"b":"Q"}]"#),
            ("$[?(@ =~ $.pat)]", r#"["abc","a.c"]"#),
            ("$.arr[?(@..a == 2)]", r#"[{"a":2,"b":"xq"}]"#),
            ("$.arr[?(@[0] == 1)]", "[[1,2]]"),
            ("$.arr[?(@ == $.arr[9])]", "[[1,2]]"),
            ("$.arr[?(1 == 1)]", all),
            ("$.arr[?(1 == 2)]", "[]"),
            ("$.arr[?(@)]", all),
            ("$.arr[?(@.zz == @.yy)]", "[]"),
            ("$.arr[?(@.a == 1 || @.a == 2 && @.b == \"q\")].a", "[1]"),
            ("$.arr[?((@.a == 1 || @.a == 2) && @.b == 'xq')].a", "[2]"),
            ("$.arr[?@.a==2&&@.b=='xq']['b']", r#"["xq"]"#),
            ("$.arr[?(@.a == -1)]", "[]"),
            ("$.s[?(@ == \"abc\")]", r#"["abc"]"#),
            ("$.s[?(@ == 1)]", "[]"),
            ("$..[?(@.a == 1)].b", r#"["q"]"#),
            ("$.arr[?(@.a)][?(@==2)]", "[2]"),
            ("arr[?(@.a==2)].b", r#""xq""#),
            ("$.i[?(@==1)]", "[1]"),
        ],
    );
}

/// The examples of <https://redis.io/docs/latest/develop/data-types/json/path/> on operators.
#[test]
fn operators_are_as_documented() {
    let people = r#"[{"a":1,"b":1},{"b":2},{"a":1},{"c":3}]"#;
    check(
        people,
        &[
            ("$[?!@.a]", r#"[{"b":2},{"c":3}]"#),
            ("$[?!(@.a==1)]", r#"[{"b":2},{"c":3}]"#),
            ("$[?!@.a && @.b]", r#"[{"b":2}]"#),
            ("$[?!!@.a]", r#"[{"a":1,"b":1},{"a":1}]"#),
        ],
    );
    check(
        r#"{"arrs":[[1],[2],[1,2],[1,[2]]],"objs":[{"x":1},{"x":2},{"y":1}]}"#,
        &[
            ("$.arrs[?(@ == [1])]", "[[1]]"),
            ("$.arrs[?(@ == [1,[2]])]", "[[1,[2]]]"),
            (r#"$.objs[?(@ == {"x":1})]"#, r#"[{"x":1}]"#),
            (r#"$.objs[?({"x":1.0} != @)]"#, r#"[{"x":2},{"y":1}]"#),
        ],
    );
    check(
        r#"[{"a":2,"b":3},{"a":5,"b":2}]"#,
        &[
            ("$[?@.a + 1 == 3]", r#"[{"a":2,"b":3}]"#),
            ("$[?@.a + @.b * 2 == 8]", r#"[{"a":2,"b":3}]"#),
            ("$[?(@.a + @.b) * 2 == 10]", r#"[{"a":2,"b":3}]"#),
            ("$[?@.a / 0 == 1]", "[]"),
            ("$[?@.a % 3 == 2 && -@.b < -2]", r#"[{"a":2,"b":3}]"#),
            ("$[?@.a+1 == 3]", "[]"),
        ],
    );
    check(
        r#"{"a":[1,2,3,4],"allow":[2,3],"l":[[1,2],[1,5],[]],"n":[[4,5],[1,9],[]],"e":[[],[1],"",[2,3],{},{"k":1},5]}"#,
        &[
            ("$.a[?@ in [2,4]]", "[2,4]"),
            ("$.a[?@ nin [2,4]]", "[1,3]"),
            ("$.a[?@ in $.allow]", "[2,3]"),
            ("$.a[?@ in 2]", "[]"),
            ("$.a[?@ nin 2]", "[1,2,3,4]"),
            ("$.l[?@ subsetof [1,2,3]]", "[[1,2],[]]"),
            ("$.n[?@ anyof [1,2,3]]", "[[1,9]]"),
            ("$.n[?@ noneof [1,2,3]]", "[[4,5],[]]"),
            ("$.e[?@ sizeof 2]", "[[2,3]]"),
            ("$.e[?@ size 1.9]", r#"[[1],{"k":1}]"#),
            ("$.e[?@ empty true]", r#"[[],"",{}]"#),
            ("$.e[?@ empty false]", r#"[[1],[2,3],{"k":1}]"#),
        ],
    );
}

/// The examples of the same page on functions and projections.
#[test]
fn functions_are_as_documented() {
    check(
        r#"{"obj":{"x":1,"y":2},"books":[{"t":"a","price":30},{"t":"b","price":5}],"size":7}"#,
        &[
            ("$.obj~", r#"["x","y"]"#),
            ("$~", r#"["obj","books","size"]"#),
            ("$.books~", "[]"),
            ("$.books[*]~", r#"["t","price","t","price"]"#),
            ("$.obj.keys()", r#"["x","y"]"#),
            ("$.obj.keys().count()", "[2]"),
            (r#"$.books[?(@.price >= 10)].append({"t":"X"})"#, r#"[{"t":"a","price":30},{"t":"X"}]"#),
            ("$.size", "[7]"),
            ("size", "7"),
            ("sum($.books[*].price)", "[35]"),
        ],
    );
    check(
        r#"{"a":2,"b":4,"arr":[1,2,3],"s":"añb","length":9}"#,
        &[
            ("$.a + 1", "[3]"),
            ("$.a * $.b", "[8]"),
            ("($.a + $.b) / 2", "[3.0]"),
            ("-$.a", "[-2]"),
            ("($.a)", "[2]"),
            ("$.arr.length()", "[3]"),
            ("length($.s)", "[3]"),
            ("$.length", "[9]"),
            ("length($.a)", "[]"),
            ("length($.arr, 1)", "[]"),
            ("$.a / 0", "[]"),
            ("$.a % 0", "[]"),
            ("$.arr.append(9)", "[1,2,3,9]"),
            ("$.arr.append($.zz / 0)", "[]"),
            ("$.arr.min()", "[1]"),
            ("$.arr.max()", "[3]"),
            ("$.arr.avg()", "[2.0]"),
            ("$.arr.stddev()", "[0.816496580927726]"),
            ("$.arr.index(-1)", "[3]"),
            ("$.arr.index(3)", "[]"),
            ("$.arr.index(-4)", "[]"),
            ("$.s.concat(\"!\", 'x')", r#"["añb!x"]"#),
            ("count($.*)", "[5]"),
            ("count($.zz)", "[0]"),
        ],
    );
    check(
        r#"{"a":[[1,2,3],[1],"abcd","x"],"n":[2.1,3.9,-1.0,-5],"o":[{"n":[3,1,2]},{"n":[5,6]},{"n":[]},{"n":[1,"x"]}],"t":["abc","xabc","a"]}"#,
        &[
            ("$.a[?length(@) > 2]", r#"[[1,2,3],"abcd"]"#),
            ("$.n[?ceiling(@) == 3]", "[2.1]"),
            ("$.n[?floor(@) == 3]", "[3.9]"),
            ("$.n[?abs(@) == 5]", "[-5]"),
            ("$.o[?sum(@.n) == 6]", r#"[{"n":[3,1,2]}]"#),
            ("$.o[?avg(@.n) == 2]", r#"[{"n":[3,1,2]}]"#),
            ("$.o[?first(@.n) == 3]", r#"[{"n":[3,1,2]}]"#),
            ("$.o[?last(@.n) == 6]", r#"[{"n":[5,6]}]"#),
            ("$.o[?index(@.n, -1) == 2]", r#"[{"n":[3,1,2]}]"#),
            ("$.t[?match(@, \"a.*\")]", r#"["abc","a"]"#),
            ("$.t[?search(@, 'b')]", r#"["abc","xabc"]"#),
            ("$.o[?count(@.n[*]) == 2].n", r#"[[5,6],[1,"x"]]"#),
            ("$.o[?value(@.n[?(@ > 5)]) == 6].n", "[[5,6]]"),
        ],
    );
}

#[test]
fn what_is_missing_is_told() {
    let document = Document::parse(br#"{"a":{"x":1},"l":[1]}"#).expect("a document");
    let missing = |path: &str| {
        let path = Path::parse(path.as_bytes()).expect("a path");
        match path.missing(document.root()) {
            Missing::Member(_, name) => format!("member {}", String::from_utf8_lossy(name)),
            Missing::Parent => "parent".into(),
            Missing::Element => "element".into(),
            Missing::Unclear => "unclear".into(),
        }
    };
    let cases = [
        ("$.b", "member b"),
        ("$.a[\"y z\"]", "member y z"),
        ("a.y", "member y"),
        ("$.b.c", "parent"),
        ("$.l.x", "parent"),
        ("$.l[4]", "element"),
        ("$.*.y", "unclear"),
        ("$..y", "unclear"),
        ("$[\"p\",\"q\"]", "unclear"),
    ];
    for (path, expected) in cases {
        assert_eq!(missing(path), expected, "{path}");
    }
}

#[test]
fn paths_that_would_never_end_are_refused() {
    let nested = [&b"{\"a\":".repeat(100)[..], b"1", &b"}".repeat(100)].concat();
    let document = Document::parse(&nested).expect("a document");
    let endless = b"$..*".repeat(20);
    let path = Path::parse(&endless[..4 * 20]).err();
    assert!(path.is_some(), "a dollar is a name, and not one after another");
    let endless = [&b"$"[..], &b"..*".repeat(20)].concat();
    let path = Path::parse(&endless).expect("a path");
    assert_eq!(
        path.find(document.root()).expect_err("too many").to_string(),
        "the call needs more memory than 'maxmemory-per-call' allows"
    );
    let in_vain = [&endless[..], b".none"].concat();
    let failure = Path::parse(&in_vain).expect("a path").find(document.root()).expect_err("too many");
    assert_eq!(failure.to_string(), "the path visits too many values");
    let parentheses = [&b"$[?"[..], &b"(".repeat(100_000)].concat();
    assert!(Path::parse(&parentheses).is_err());
    let many: Vec<String> = (0..5000).map(|number| format!("@=={number}")).collect();
    let path = format!("$[?({})]", many.join("||"));
    assert_eq!(get("[1,4999,5000]", &path), "[1,4999]");
    let steps = [&b"$"[..], &b".a".repeat(200_000)].concat();
    assert!(Path::parse(&steps).expect("a path").find(document.root()).expect("few values").is_empty());
}
