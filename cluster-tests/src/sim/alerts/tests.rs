use super::*;

#[test]
fn samples_are_absent_while_a_node_is_down() {
    let mut sampled = Sampled::new(Duration::from_secs(5));
    let text = "# HELP a Words.\na 1\nb{x=\"y z\"} 2.5\nc NaN\n";
    for answer in [None, Some(text), None, Some(text)] {
        sampled.begin();
        sampled.add("n1", answer);
    }
    let series: Vec<_> = sampled.series.iter().collect();
    let some = |value| vec![None, Some(value), None, Some(value)];
    let expected = [
        ("a{job=\"kelp\",instance=\"n1\"}", some(1.0)),
        ("b{job=\"kelp\",instance=\"n1\",x=\"y z\"}", some(2.5)),
        (
            "up{job=\"kelp\",instance=\"n1\"}",
            vec![Some(0.0), Some(1.0), Some(0.0), Some(1.0)],
        ),
    ];
    let expected: Vec<_> = expected
        .map(|(name, values)| (name.to_owned(), values))
        .into();
    assert_eq!(
        series,
        expected
            .iter()
            .map(|(name, values)| (name, values))
            .collect::<Vec<_>>()
    );
}

#[test]
fn a_low_or_missing_sample_restarts_the_time_above_a_threshold() {
    let mut sampled = Sampled::new(Duration::from_secs(5));
    let values = [9, 9, 9, 1, 9, 9].map(Some).into_iter();
    let seconds = values.chain([None, Some(9)]).map(|value| {
        sampled.begin();
        let text = value.map(|value| format!("debt {value}\ndebt_total 9\n"));
        sampled.add("n1", text.as_deref());
        sampled.time_above("debt", 5.0).as_secs()
    });
    assert_eq!(seconds.collect::<Vec<_>>(), [0, 5, 10, 0, 0, 5, 0, 0]);
}
