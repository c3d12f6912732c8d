use super::*;

const PAGE: &str = r#"
uid = "one"
title = "One"
description = "A page."
[[row]]
title = "Row"
[[row.panel]]
title = "Wide"
description = "What is to be seen in it."
width = 16
unit = "s"
queries = [{ expr = 'up{job="$job"}', legend = "{{instance}}" }]
[[row.panel]]
title = "Next"
description = "What is to be seen in it."
width = 12
unit = "s"
queries = [{ expr = 'rate(a{job="$job"}[5m])', legend = "" }]
"#;

#[test]
fn panels_that_do_not_fit_begin_a_new_line() {
    let dashboard = Board::parse(PAGE).expect("the page is well").render();
    let places = dashboard["panels"]
        .as_array()
        .expect("panels are a list")
        .iter();
    let places: Vec<_> = places
        .map(|panel| (panel["gridPos"]["x"].clone(), panel["gridPos"]["y"].clone()))
        .collect();
    assert_eq!(
        places,
        [
            (0.into(), 0.into()),
            (0.into(), 1.into()),
            (0.into(), 9.into())
        ]
    );
}

#[test]
fn a_fixed_rate_and_a_missing_legend_are_faults() {
    let faults = Board::parse(PAGE).expect("the page is well").faults();
    assert_eq!(faults.len(), 2, "{faults:?}");
}

#[test]
fn an_unknown_word_in_a_page_is_an_error() {
    assert!(Board::parse(&PAGE.replace("width = 12", "with = 12")).is_err());
    assert!(Board::parse(&PAGE.replace("width = 12", "width = 25")).is_err());
}

/// The first panel of `PAGE`, as a panel of this kind.
fn first_panel(kind: &str) -> serde_json::Value {
    let page = PAGE.replace("width = 16", &format!("kind = {kind:?}"));
    Board::parse(&page).expect("the page is well").render()["panels"][1].take()
}

#[test]
fn only_a_stat_asks_for_the_present_value() {
    for (kind, is_instant) in [("stat", true), ("graph", false), ("states", false)] {
        let query = &first_panel(kind)["targets"][0];
        assert_eq!(query["instant"], is_instant, "{kind}");
        assert_eq!(query["range"], !is_instant, "{kind}");
    }
}

#[test]
fn states_are_not_coloured_by_thresholds() {
    let fields = &first_panel("states")["fieldConfig"]["defaults"];
    assert_eq!(fields["color"]["mode"], "fixed");
}

#[test]
fn rows_after_the_summary_are_folded_and_hold_their_panels() {
    let (_, row) = PAGE.split_once("[[row]]").expect("the page has a row");
    let page = format!("{PAGE}[[row]]{row}[[row]]{row}");
    let dashboard = Board::parse(&page).expect("the page is well").render();
    let outline = |panel: &serde_json::Value| {
        serde_json::json!([panel["id"], panel["gridPos"]["y"], panel["collapsed"]]).to_string()
    };
    let outlines = |parent: &serde_json::Value| {
        let panels = parent["panels"].as_array().expect("panels are a list");
        panels.iter().map(outline).collect::<String>()
    };
    assert_eq!(
        outlines(&dashboard),
        "[1,0,false][2,1,null][3,9,null][4,17,true][7,18,true]"
    );
    assert_eq!(outlines(&dashboard["panels"][0]), "");
    assert_eq!(outlines(&dashboard["panels"][4]), "[8,19,null][9,27,null]");
}

#[test]
fn a_panel_whose_high_values_are_good_needs_a_base_colour() {
    let steps = r#"thresholds = [{ from = 0, color = "red" }, { from = 9, color = "green" }]"#;
    let board = |keys: &str| Board::parse(&PAGE.replace("width = 16", keys)).expect("it parses");
    assert_eq!(board(steps).faults().len(), 3);
    let board = board(&format!("{steps}\nbase_color = \"red\""));
    assert_eq!(board.faults().len(), 2);
    let fields = &board.render()["panels"][1]["fieldConfig"]["defaults"];
    assert_eq!(fields["thresholds"]["steps"][0]["color"], "red");
}
