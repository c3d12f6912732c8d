//! Handwritten and generated scripts, compared with the recorded replies of redis-server.
//!
//! The files in `testdata/scripts` have one case per line, in which `¶` is a line end. In the
//! templates here, `·` joins two words without a space.

use crate::Reply;
use crate::testing::{Random, assert_as_recorded};

/// Evaluates its argument, and prints the results or the error with sorted keys.
const PRINTER: &str = "
    local function show(value)
        if type(value) == 'string' then return '<' .. value .. '>' end
        if type(value) == 'function' then return 'function' end
        if type(value) ~= 'table' then return tostring(value) end
        local items = {}
        for key, item in pairs(value) do items[#items + 1] = show(key) .. '=' .. show(item) end
        table.sort(items)
        return '{' .. table.concat(items, ',') .. '}'
    end
    local chunk, problem = loadstring(ARGV[1], '@case')
    return problem or show({pcall(chunk)})";

#[rustfmt::skip]
const WORDS: &[(&str, &[&str])] = &[
    ("INT", &["0|1|2|3|5|-1|-2|-9|40"]),
    ("NUM", &["INT", "0.5|-2.5|1e15|123456.789|1e-5|0.1|255|4294967297|1e100|99999.95"]),
    ("STR", &["''|'a'|'abcab'|'12'|'0x1F'|'1e2'|'A(b(c))d'|'a1,b22,'|'\\t7\\n'|'x\\0y'"]),
    ("ANY", &["NUM|NUM|STR|STR|nil|true|{}|{3,1,2}|{'b','a'}"]),
    ("VAR", &["a|b|c|t.x|t[1]"]),
    ("EXP", &["VAR", "VAR", "VAR", "1|2|7|0.5|'3'", "( EXP +|-|*|/|%|..|and|or EXP )",
        "EXP +|-|* EXP", "f( EXP )", "( TEST and VAR or 4 )", "- VAR"]),
    ("TEST", &["VAR <|<=|>|>=|==|~= EXP", "VAR|nil|false|t.y", "VAR < VAR", "not ( TEST )",
        "TEST and|or TEST"]),
    ("DO", &["VAR = EXP ;", "VAR = EXP ;", "VAR , VAR = EXP , EXP ;", "local a|b = EXP ;",
        "t.y = TEST ;", "t.z = { EXP , f( EXP , EXP ) } ;", "if TEST then DO end",
        "if TEST then DO elseif TEST then DO else DO end",
        "for c = 1, 3 do DO if TEST then break end end", "for a, b in ipairs{4, 5} do DO end",
        "do local function g(c) DO end g( EXP ) end", "while TEST do DO break end"]),
    ("TOKEN", &["local|x|x|=|,|(|)|{|}|[|]|.|:|..|...|1|'s'|function|end|if|then|for|in|do",
        "return|break|;|not|-|until|repeat|while|else|~|¶|x|("]),
    ("PIECE", &["a|b|.|%a|%d|%W|[a-c]|[^,]|[%d,] · *|+|-|?||", "a|.|%w · *|+|-", "( · PIECE · )",
        "PIECE · PIECE", "()|%b()|%1|%f[%w]|$|%z|[|%|(|)"]),
    ("PATTERN", &["'|'|'^ · PIECE · PIECE| · '"]),
    ("JSON", &["1|-0.5e1|true|null|01|0x1f|+1|-|.5|1e|inf|nul|[]|{}|,|]|", "[ JSON , JSON ]",
        r#"{"k": JSON }"#, r#"{ JSON :|, 1 ,"z":2}"#,
        r#""a"|"\n\/"|"\u00e9"|"\ud83d\ude00"|"\ud83d"|"\x"|"a"#]),
    ("BYTE", &["0|1|2|129|145|146|161|192|195|196|202|204|205|208|209|217|220|255"]),
    ("FIELD", &["b|B|h|H|i|I3|i3|l|f|d|x|c1|s|>|<|!4|!"]),
];

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('¶', "\n").as_bytes().escape_ascii())
}

fn check_printed(name: &str, cases: impl Iterator<Item = String>) {
    let digest = super::Digest::of(PRINTER.as_bytes());
    let mut lines = vec![format!("script load {}", quoted(PRINTER))];
    lines.extend(cases.map(|case| format!("evalsha {digest} 0 {}", quoted(&case))));
    assert_as_recorded(name, &lines, |_, reply| {
        if let Reply::Bulk(text) = reply {
            let printed = text.escape_ascii().to_string();
            *text = printed.replace("-nan", "nan").into();
        }
    });
}

fn check_generated(name: &str, count: usize, prefix: &str, templates: &[&str]) {
    let cases = Random::new(1).lines(count, templates, WORDS).into_iter();
    let cases = cases.map(|case| format!("{prefix}{}", case.replace(" · ", "")));
    check_printed(name, cases);
}

#[test]
fn the_language_matches_redis() {
    let cases = include_str!("../../../testdata/scripts/language.txt");
    check_printed("script_language", cases.lines().map(String::from));
}

#[test]
fn replies_and_errors_match_redis() {
    let cases = include_str!("../../../testdata/scripts/replies.txt");
    let lines = cases.lines().flat_map(|case| {
        let library =
            format!("#!lua name=l¶redis.register_function('f', function(KEYS, ARGV) {case} end)");
        [
            format!("eval {} 1 k v", quoted(case)),
            format!("eval_ro {} 1 k v", quoted(case)),
            format!("function load replace {}", quoted(&library)),
            "fcall f 1 k v".into(),
        ]
    });
    assert_as_recorded("script_replies", &lines.collect::<Vec<_>>(), |_, _| {});
}

#[test]
fn commands_match_redis() {
    let lines = include_str!("../../../testdata/scripts/commands.txt").lines();
    let lines: Vec<_> = lines.map(String::from).collect();
    assert_as_recorded("script_commands", &lines, |_, _| {});
}

#[test]
fn generated_programs_match_redis() {
    let prefix = "local a, b, c, t, f = 1, 2, 3, {4, x = 5}, function(...) return ... end ";
    let templates = ["DO ¶ DO ¶ DO return a, b, c, t"];
    check_generated("script_programs", 500, prefix, &templates);
}

#[test]
fn syntax_errors_match_redis() {
    let templates = ["x|x=|local|for|function|return| TOKEN TOKEN TOKEN| TOKEN|"];
    check_generated("script_syntax", 1000, "", &templates);
}

#[test]
fn patterns_match_redis() {
    let templates = [
        "return string.find|string.match ( STR , PATTERN , INT|nil|nil )",
        "return string.gsub( STR , PATTERN , '<%0>'|'%1%%'|'%2'|{a=1}|string.upper , INT|nil|nil )",
        "local t = {} for a, b in string.gmatch( STR , PATTERN ) do t[#t+1] = {a, b} end return t",
    ];
    check_generated("script_patterns", 1000, "", &templates);
}

#[test]
fn library_functions_match_redis() {
    let templates = [
        "string. sub|byte ( STR , INT , INT|nil )",
        "string. rep|upper|lower|reverse|len|char ( ANY , INT )",
        "string.format('% · -|+|#|0|| · 8| · .0|.3|.17| · d|x|X|o|e|f|g|G|s|q · ', NUM )",
        "string.format( '%5s'|'%q'|'%d%%'|'%y'|'%s%s'|'%100d' , ANY )",
        "math. floor|ceil|abs|sqrt|exp|log|log10|sin|atan|modf|frexp|deg ( ANY )",
        "math. min|max|fmod|pow|atan2|ldexp ( NUM , INT )",
        "bit. tobit|bnot|band|bor|bxor|lshift|rshift|arshift|rol|ror|bswap|tohex ( ANY , INT )",
        "tonumber( ANY , nil|nil|2|16|36|99 )",
        "select|unpack|type|rawequal|rawget|assert|table.concat|table.maxn ( ANY , INT|nil )",
        "( ANY ) +|%|^|..|<|>=|== ( ANY )",
    ];
    check_generated("script_libraries", 2000, "return ", &templates);
}

#[test]
fn encodings_match_redis() {
    let templates = [
        "cjson.decode([=[ JSON ]=])",
        "cjson.encode|cmsgpack.pack ({ ANY , {k= ANY } })",
        "cmsgpack.unpack(string.char( BYTE , BYTE , 1, BYTE , 2))",
        "struct.pack|struct.size (' FIELD FIELD FIELD ', NUM , INT , INT )",
        "struct.unpack(' FIELD FIELD ', 'ab\\200\\255e\\0ghijklm', 1|2|9 )",
    ];
    check_generated("script_encodings", 1500, "return ", &templates);
}
